"""Tests of the check of the log's fields, and the check itself of all queries. Run: python3 scripts/ci/check_log_fields_test.py"""

import pathlib
import tempfile
import unittest

import check_log_fields as check


class Fields(unittest.TestCase):
    def test_a_query_names_fields_outside_of_its_quotations(self):
        query = 'level:(ERROR OR WARN) AND trace.id:"a:b" AND event.duration:>5 AND service.node.name:${node:lucene}'
        self.assertEqual(check.fields_of_lucene(query), {"level", "trace.id", "event.duration", "service.node.name"})

    def test_a_search_names_fields_in_queries_aggregations_and_sorts(self):
        filters = [{"term": {"a.b": 1}}, {"range": {"@timestamp": {"gte": "now"}}}, {"exists": {"field": "c"}}]
        body = {
            "query": {"bool": {"filter": filters}},
            "aggs": {"x": {"terms": {"field": "d"}, "aggs": {"y": {"sum": {"field": "e"}}}}},
            "sort": [{"f": "desc"}, "g"],
        }
        self.assertEqual(check.fields_of_search(body), {"a.b", "@timestamp", "c", "d", "e", "f", "g"})

    def test_examples_are_found_in_all_their_forms(self):
        body = """'{"query": {"term": {"c": 1}}}'"""
        page = f"```sh\ncurl 'h/_search?q=level:ERROR'\ncurl -G h --data-urlencode 'q=a.b:1'\ncurl h -d {body}\n```"
        self.assertEqual([fields for _, fields in check.fields_of_page(page)], [{"level"}, {"a.b"}, {"c"}])


class Lines(unittest.TestCase):
    def faults(self, *lines):
        with tempfile.TemporaryDirectory() as folder:
            path = pathlib.Path(folder) / "node.ndjson"
            path.write_text("\n".join(lines) + '\n{"half')
            return check.faults_of_lines([path])

    def test_lines_have_the_fields_and_types_of_the_template(self):
        self.assertEqual(self.faults('{"@timestamp": "t", "event.duration": 5, "event.category": ["web"], "sample.weight": 1}'), [])

    def test_unknown_fields_wrong_types_and_the_alias_are_told_once(self):
        line = '{"nothing.such": 1, "event.duration": "5", "level": "INFO", "hypercache.acl.created": 1}'
        self.assertEqual(len(self.faults(line, line)), 4)


class Queries(unittest.TestCase):
    def test_dashboards_and_documents_ask_for_fields_that_there_are(self):
        self.assertTrue(list(check.fields_of_page(check.PAGE.read_text(encoding="utf-8"))))
        self.assertEqual(check.unknown_fields(), [])


if __name__ == "__main__":
    unittest.main()
