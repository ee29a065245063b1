//! Keeps a secret that was put in the wrong setting out of a program's log.

use telemetry::{Record, Sink};

/// A log output that passes each line through [`display::redact_text`]. Any error may repeat a
/// setting, so the output is the only place that sees them all.
pub struct RedactingSink(pub Box<dyn Sink>);

impl Sink for RedactingSink {
    fn write_record(&mut self, record: Record<'_>) {
        let line = display::redact_text(record.line);
        self.0.write_record(Record { line: &line, ..record });
    }
}
