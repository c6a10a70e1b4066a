{{- /*
The rules of prometheus/rules, with every selector limited to this release. Releases that share a Prometheus would
otherwise record each series, and fire each alert, once per release. The files are data, so their {{ }} stay as they are.
*/ -}}
{{- with .Values.metrics.prometheusRule -}}
{{- if .enabled -}}
{{- $options := . -}}
{{- $cluster := include "hypercache.clusterLabel" $ -}}
{{- $groups := list -}}
{{- range $path, $_ := $.Files.Glob "rules/*.yml" -}}
{{- $groups = concat $groups ($.Files.Get $path | fromYaml).groups -}}
{{- else -}}
{{- fail "the chart has no rules: its `rules` must be a link to prometheus/rules, or a copy of that directory" -}}
{{- end -}}
{{- range $groups -}}
{{- range .rules -}}
{{- $metric := `\b(((node|cluster|slo):)?hypercache_[\w:]+|process_\w+|ALERTS)\b` -}}
{{- $matcher := printf "{cluster=%q}" $cluster -}}
{{- $expr := regexReplaceAll $metric .expr (print "${0}" $matcher) -}}
{{- $expr = regexReplaceAll `\bup\{` $expr (print "up" $matcher "{") -}}
{{- $_ := set . "expr" (replace "}{" "," $expr) -}}
{{- $_ = set . "labels" (set (.labels | default dict) "cluster" $cluster) -}}
{{- if .alert -}}
{{- $_ = set .labels "namespace" $.Release.Namespace -}}
{{- $grafana := trimSuffix "/" $options.grafanaUrl -}}
{{- $_ = set .annotations "dashboard" (replace "http://localhost:3000" $grafana .annotations.dashboard) -}}
{{- $_ = set .annotations "runbook" (replace "http://localhost:3000" $grafana .annotations.runbook) -}}
{{- if $options.runbookUrl -}}
{{- $_ = set .annotations "runbook" (print $options.runbookUrl "#" (lower .alert)) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "hypercache.metadata" (dict "root" $ "labels" .labels) | nindent 2 }}
spec:
  groups:
    {{- toYaml $groups | nindent 4 }}
{{- end }}
{{- end }}
