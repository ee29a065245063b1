//! The Overview's charts of the last hour.

use maud::{Markup, html};
use proto::oxetcd::v1::Latency;
use service::Sample;

use crate::widgets::chart::{Chart, Series};
use crate::widgets::{micros, rate};

/// The charts show the shortest of these spans that holds all samples.
const SPANS_IN_MINUTES: [i64; 4] = [2, 10, 30, 60];

/// `switch` is placed beside the heading.
pub(super) fn charts(samples: &[Sample], now_ms: i64, switch: &Markup) -> Markup {
    let age_ms = samples.first().map_or(0, |oldest| now_ms - oldest.time_unix_ms);
    let minutes = SPANS_IN_MINUTES.into_iter().find(|span| span * 60_000 >= age_ms).unwrap_or(60);

    let series = |label, value: fn(&Sample) -> Option<f64>| {
        let point = |sample: &Sample| (now_ms - sample.time_unix_ms, value(sample));
        Series { label, points: samples.iter().map(point).collect() }
    };
    let chart = |title, format, series| Chart { title, minutes, format, series };
    let duration: fn(f64) -> String = |value| micros(value as u64);
    let charts = [
        chart(
            "Requests per second",
            rate,
            [
                series("Writes", |it| Some(it.writes_per_second)),
                series("Reads", |it| Some(it.reads_per_second)),
            ],
        ),
        chart(
            "Request latency",
            duration,
            [
                series("p50", |it| p50(&it.request_latency)),
                series("p99", |it| p99(&it.request_latency)),
            ],
        ),
        chart(
            "WAL fsync",
            duration,
            [series("p50", |it| p50(&it.wal_fsync)), series("p99", |it| p99(&it.wal_fsync))],
        ),
        chart(
            "Database size",
            |bytes| display::size(bytes as u64),
            [
                series("In use", |it| Some(it.db_size_in_use as f64)),
                series("File", |it| Some(it.db_size as f64)),
            ],
        ),
    ];

    html! {
        div.heading { h2 { "The last " (minutes) " minutes on this member" } (switch) }
        div.pairs { @for chart in charts { (chart) } }
    }
}

fn p50(latency: &Latency) -> Option<f64> {
    (latency.count > 0).then_some(latency.p50_us as f64)
}

fn p99(latency: &Latency) -> Option<f64> {
    (latency.count > 0).then_some(latency.p99_us as f64)
}
