//! Output of KV, transaction and watch responses.

use super::json::{Object, array_or_null};
use super::{Hex, Output, Reply, header};
use kv_cli::kv::{kv_json, kv_lines, pair};
use prost::Message;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::{
    DeleteRangeResponse, PutResponse, RangeResponse, TxnResponse, WatchResponse,
};
use proto::mvccpb::Event;
use proto::mvccpb::event::EventType;

impl Reply for RangeResponse {
    fn simple(&self, out: &mut Output) {
        self.kvs.iter().for_each(|kv| pair(kv, out));
    }

    fn json(&self, _: Hex) -> String {
        Object::new()
            .maybe("header", header::json(&self.header))
            .list("kvs", self.kvs.iter().map(kv_json))
            .flag("more", self.more)
            .number("count", self.count)
            .finish()
    }

    fn fields(&self, out: &mut Output) -> Option<()> {
        header::lines(&self.header, out);
        self.kvs.iter().for_each(|kv| kv_lines("", kv, out));
        out.field("More", self.more);
        out.field("Count", self.count);
        Some(())
    }

    fn protobuf(&self) -> Result<Vec<u8>, String> {
        Ok(self.encode_to_vec())
    }
}

impl Reply for PutResponse {
    fn simple(&self, out: &mut Output) {
        out.line("OK");
        self.prev_kv.iter().for_each(|kv| pair(kv, out));
    }

    fn json(&self, _: Hex) -> String {
        Object::new()
            .maybe("header", header::json(&self.header))
            .maybe("prev_kv", self.prev_kv.as_ref().map(kv_json))
            .finish()
    }

    fn fields(&self, out: &mut Output) -> Option<()> {
        header::lines(&self.header, out);
        self.prev_kv.iter().for_each(|kv| kv_lines("Prev", kv, out));
        Some(())
    }

    fn protobuf(&self) -> Result<Vec<u8>, String> {
        Ok(self.encode_to_vec())
    }
}

impl Reply for DeleteRangeResponse {
    fn simple(&self, out: &mut Output) {
        out.line(self.deleted.to_string());
        self.prev_kvs.iter().for_each(|kv| pair(kv, out));
    }

    fn json(&self, _: Hex) -> String {
        Object::new()
            .maybe("header", header::json(&self.header))
            .number("deleted", self.deleted)
            .list("prev_kvs", self.prev_kvs.iter().map(kv_json))
            .finish()
    }

    fn fields(&self, out: &mut Output) -> Option<()> {
        header::lines(&self.header, out);
        out.field("Deleted", self.deleted);
        self.prev_kvs.iter().for_each(|kv| kv_lines("Prev", kv, out));
        Some(())
    }

    fn protobuf(&self) -> Result<Vec<u8>, String> {
        Ok(self.encode_to_vec())
    }
}

impl Reply for TxnResponse {
    fn simple(&self, out: &mut Output) {
        out.line(if self.succeeded { "SUCCESS" } else { "FAILURE" });
        for operation in &self.responses {
            out.line("");
            match &operation.response {
                Some(Response::ResponseRange(range)) => range.simple(out),
                Some(Response::ResponsePut(put)) => put.simple(out),
                Some(Response::ResponseDeleteRange(delete)) => delete.simple(out),
                Some(Response::ResponseTxn(_)) | None => out.line("unexpected response"),
            }
        }
    }

    fn json(&self, hex: Hex) -> String {
        let responses = self.responses.iter().map(|operation| {
            let object = match &operation.response {
                Some(Response::ResponseRange(range)) => {
                    Object::new().always("response_range", range.json(hex))
                }
                Some(Response::ResponsePut(put)) => {
                    Object::new().always("response_put", put.json(hex))
                }
                Some(Response::ResponseDeleteRange(delete)) => {
                    Object::new().always("response_delete_range", delete.json(hex))
                }
                Some(Response::ResponseTxn(txn)) => {
                    Object::new().always("response_txn", txn.json(hex))
                }
                None => Object::new(),
            };
            Object::new().always("Response", object.finish()).finish()
        });
        Object::new()
            .maybe("header", header::json(&self.header))
            .flag("succeeded", self.succeeded)
            .list("responses", responses)
            .finish()
    }

    fn fields(&self, out: &mut Output) -> Option<()> {
        header::lines(&self.header, out);
        out.field("Succeeded", self.succeeded);
        for operation in &self.responses {
            match &operation.response {
                Some(Response::ResponseRange(range)) => range.fields(out)?,
                Some(Response::ResponsePut(put)) => put.fields(out)?,
                Some(Response::ResponseDeleteRange(delete)) => delete.fields(out)?,
                Some(Response::ResponseTxn(_)) | None => out.field("Unknown", "\"\""),
            }
        }
        Some(())
    }

    fn protobuf(&self) -> Result<Vec<u8>, String> {
        Ok(self.encode_to_vec())
    }
}

impl Reply for WatchResponse {
    fn simple(&self, out: &mut Output) {
        for event in &self.events {
            out.line(event_type(event));
            event.prev_kv.iter().for_each(|kv| pair(kv, out));
            event.kv.iter().for_each(|kv| pair(kv, out));
        }
    }

    fn json(&self, _: Hex) -> String {
        let header = header::fields(&self.header.unwrap_or_default()).finish();
        let events = self.events.iter().map(|event| {
            Object::new()
                .number("type", event.r#type)
                .maybe("kv", event.kv.as_ref().map(kv_json))
                .maybe("prev_kv", event.prev_kv.as_ref().map(kv_json))
                .finish()
        });
        // In Go's client an empty event list is a non-nil slice, so it prints as `[]`.
        let events = if self.events.is_empty() { "[]".to_owned() } else { array_or_null(events) };
        Object::new()
            .always("Header", header)
            .always("Events", events)
            .always("CompactRevision", self.compact_revision)
            .always("Canceled", self.canceled)
            .always("Created", self.created)
            .always("CancelReason", super::json::string(&self.cancel_reason))
            .finish()
    }

    fn fields(&self, out: &mut Output) -> Option<()> {
        header::lines(&self.header, out);
        for event in &self.events {
            out.field("Type", event_type(event));
            event.prev_kv.iter().for_each(|kv| kv_lines("Prev", kv, out));
            event.kv.iter().for_each(|kv| kv_lines("", kv, out));
        }
        Some(())
    }

    fn protobuf(&self) -> Result<Vec<u8>, String> {
        let shown = WatchResponse {
            header: Some(self.header.unwrap_or_default()),
            events: self.events.clone(),
            compact_revision: self.compact_revision,
            canceled: self.canceled,
            created: self.created,
            ..WatchResponse::default()
        };
        Ok(shown.encode_to_vec())
    }
}

/// `PUT` or `DELETE`.
pub fn event_type(event: &Event) -> &'static str {
    match event.r#type() {
        EventType::Put => "PUT",
        EventType::Delete => "DELETE",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cli::Format;
    use kv_cli::{RangeFormat, RangeWriter};
    use proto::etcdserverpb::ResponseHeader;
    use proto::mvccpb::KeyValue;

    #[test]
    fn output_in_parts_equals_that_of_the_merged_response() {
        let header = ResponseHeader { cluster_id: 255, revision: 9, ..ResponseHeader::default() };
        let kv = |key: &'static str| KeyValue { key: key.into(), lease: 17, ..KeyValue::default() };
        let kvs = [kv("a"), kv("b\n"), kv("c")];
        for format in [Format::Simple, Format::Fields, Format::Json, Format::Protobuf] {
            for (keys, more, count) in [(0, false, 0), (0, false, 5), (1, true, 3), (3, false, 3)] {
                let kvs = kvs[..keys].to_vec();
                let whole = RangeResponse { header: Some(header), kvs, more, count };
                for (cut, hex) in (0..=keys).flat_map(|cut| [(cut, false), (cut, true)]) {
                    let mut bytes = Vec::new();
                    let full = RangeFormat::Full(format);
                    let mut writer = RangeWriter::new(&mut bytes, full, hex, header).unwrap();
                    writer.keys(&whole.kvs[..cut]).unwrap();
                    writer.keys(&whole.kvs[cut..]).unwrap();
                    writer.finish(more, count).unwrap();
                    let expected = crate::print::render(&whole, format, hex, false).unwrap();
                    assert_eq!(bytes, expected, "{format:?} {whole:?}");
                }
            }
        }
    }
}
