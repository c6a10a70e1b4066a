//! Converts the metrics page to OTLP, so that a receiver gets the same names and values as Prometheus.

use std::time::SystemTime;

use hypercache_base::epoch::since_epoch;
use hypercache_system::background::Yielder;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue, any_value};
use opentelemetry_proto::tonic::metrics::v1 as otlp;
use opentelemetry_proto::tonic::metrics::v1::metric::Data;

use crate::definition::{Kind, MetricInfo};
use crate::duration::nanoseconds;
use crate::exemplars::Exemplar;
use crate::export::start_times::StartTimes;
use crate::page::{Family, Label, Series, Value};

/// Data points per request, which keeps it below gRPC's default limit of 4 MiB.
const POINTS_MAX: usize = 1000;

/// The metrics of one request.
#[derive(Default)]
pub(super) struct Chunk {
    pub(super) metrics: Vec<otlp::Metric>,
    pub(super) points: usize,
}

pub(super) fn convert(families: &[Family], starts: &mut StartTimes) -> Vec<Chunk> {
    let (mut chunks, mut chunk) = (Vec::new(), Chunk::default());
    let mut yielder = Yielder::begin();
    for Family { info, series } in families {
        for series in series.chunks(POINTS_MAX) {
            if chunk.points + series.len() > POINTS_MAX {
                chunks.push(std::mem::take(&mut chunk));
            }
            chunk.metrics.push(metric(info, series, starts));
            chunk.points += series.len();
            yielder.step();
        }
    }
    chunks.push(chunk);
    chunks
}

fn metric(info: &MetricInfo, series: &[Series], starts: &mut StartTimes) -> otlp::Metric {
    let (mut numbers, mut histograms) = (Vec::new(), Vec::new());
    for one @ Series { labels, value } in series {
        let (start_time_unix_nano, time_unix_nano) = (unix_ns(starts.of(info, one)), unix_ns(starts.now));
        let attributes = labels.iter().map(attribute).collect();
        match value {
            Value::Number(number) => numbers.push(otlp::NumberDataPoint {
                attributes,
                start_time_unix_nano,
                time_unix_nano,
                value: Some(otlp::number_data_point::Value::AsDouble(*number)),
                ..Default::default()
            }),
            Value::Histogram(histogram) => histograms.push(otlp::HistogramDataPoint {
                attributes,
                start_time_unix_nano,
                time_unix_nano,
                count: histogram.counts.iter().sum(),
                sum: Some(histogram.sum),
                bucket_counts: histogram.counts.clone(),
                explicit_bounds: histogram.bounds.to_vec(),
                exemplars: histogram.exemplars.iter().flatten().map(exemplar).collect(),
                ..Default::default()
            }),
        }
    }
    let aggregation_temporality = otlp::AggregationTemporality::Cumulative.into();
    let data = match info.kind {
        Kind::Counter => {
            Data::Sum(otlp::Sum { data_points: numbers, aggregation_temporality, is_monotonic: true })
        }
        Kind::Gauge => Data::Gauge(otlp::Gauge { data_points: numbers }),
        Kind::Histogram => {
            Data::Histogram(otlp::Histogram { data_points: histograms, aggregation_temporality })
        }
    };
    let unit = match info.name.trim_end_matches("_total").rsplit('_').next() {
        Some("seconds") => "s",
        Some("bytes") => "By",
        _ => "",
    };
    otlp::Metric {
        name: info.name.to_owned(),
        description: info.help.to_owned(),
        unit: unit.to_owned(),
        metadata: Vec::new(),
        data: Some(data),
    }
}

fn attribute((name, value): &Label) -> KeyValue {
    KeyValue {
        key: (*name).to_owned(),
        value: Some(AnyValue { value: Some(any_value::Value::StringValue(value.clone())) }),
        ..KeyValue::default()
    }
}

fn exemplar(Exemplar { ids, ns, at }: &Exemplar) -> otlp::Exemplar {
    otlp::Exemplar {
        trace_id: ids.trace_id.to_be_bytes().to_vec(),
        span_id: ids.span_id.to_be_bytes().to_vec(),
        time_unix_nano: unix_ns(*at),
        value: Some(otlp::exemplar::Value::AsDouble(*ns as f64 / 1e9)),
        filtered_attributes: Vec::new(),
    }
}

fn unix_ns(time: SystemTime) -> u64 {
    nanoseconds(since_epoch(time))
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;
    use crate::catalogue::COMMAND_DURATION;
    use crate::page::Histogram;
    use crate::spans::Ids;

    #[test]
    fn histograms_get_per_bucket_counts_and_stay_whole_across_requests() {
        let at = UNIX_EPOCH + Duration::from_secs(3);
        let exemplars =
            vec![Some(Exemplar { ids: Ids { trace_id: 255, span_id: 16 }, ns: 1, at }), None, None];
        let histogram = Histogram { bounds: &[0.5, 1.0], counts: vec![2, 0, 5], sum: 9.5, exemplars };
        let series =
            |_| Series { labels: vec![("store", "s".into())], value: Value::Histogram(histogram.clone()) };
        let family = Family { info: COMMAND_DURATION.info(), series: (0..1001).map(series).collect() };
        let chunks = convert(&[family], &mut StartTimes::new(UNIX_EPOCH));
        assert_eq!(chunks.iter().map(|chunk| chunk.points).collect::<Vec<_>>(), [1000, 1]);
        for mut chunk in chunks {
            let metric = chunk.metrics.remove(0);
            let Some(Data::Histogram(histogram)) = metric.data else { panic!("{metric:?}") };
            assert_eq!((histogram.data_points.len(), &*metric.unit), (chunk.points, "s"));
            for point in histogram.data_points {
                assert_eq!((point.explicit_bounds, point.bucket_counts), (vec![0.5, 1.0], vec![2, 0, 5]));
                assert_eq!((point.count, point.sum, point.attributes.len()), (7, Some(9.5), 1));
                assert_eq!(point.exemplars[0].trace_id, 255_u128.to_be_bytes());
                assert_eq!(point.exemplars[0].time_unix_nano, 3_000_000_000);
            }
        }
    }
}
