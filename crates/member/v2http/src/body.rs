//! Reads request bodies, within a limit and the memory budget, and parses JSON as leniently as Go does.

use std::error::Error;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use flow::Allotment;
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http_body::{Body, Frame};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use serde::de::DeserializeOwned;
use serde_json::{Deserializer, Value};

use crate::reply::Failure;

/// The largest JSON body: a member, a user, or a role with some ten thousand permissions.
const JSON_BYTES_MAX: usize = 1 << 20;

/// The body of a request.
pub trait RequestBody:
    Body<Data = Bytes, Error: Into<Box<dyn Error + Send + Sync>>> + Send
{
}

impl<B: Body<Data = Bytes, Error: Into<Box<dyn Error + Send + Sync>>> + Send> RequestBody for B {}

/// A body that is read only as far as the budget for requests has room.
pub(crate) struct Metered<'a, B> {
    body: Pin<Box<B>>,
    allotment: &'a mut Allotment,
    received: usize,
    /// The most bytes that will be read.
    expected: usize,
}

impl<'a, B: RequestBody> Metered<'a, B> {
    pub(crate) fn new(body: B, bytes_max: usize, allotment: &'a mut Allotment) -> Self {
        let length = body.size_hint().upper().and_then(|length| usize::try_from(length).ok());
        let expected = length.unwrap_or(bytes_max).min(bytes_max);
        Self { body: Box::pin(body), allotment, received: 0, expected }
    }
}

impl<B: RequestBody> Body for Metered<'_, B> {
    type Data = Bytes;
    type Error = Box<dyn Error + Send + Sync>;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let Self { body, allotment, received, expected } = self.get_mut();
        ready!(allotment.poll_text((*received, *expected), context))?;
        let frame = body.as_mut().poll_frame(context).map_err(Into::into);
        match &frame {
            Poll::Pending => allotment.watch_upload(context)?,
            Poll::Ready(Some(Ok(frame))) => *received += frame.data_ref().map_or(0, Bytes::len),
            Poll::Ready(_) => allotment.settle_text(*received)?,
        }
        frame
    }
}

/// The request's content type in lower case, without parameters.
pub(crate) fn media_type(head: &Parts) -> String {
    let value = head.headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
    value.unwrap_or_default().split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
}

/// The whole body, or the text of the error.
pub(crate) async fn read(body: impl RequestBody, bytes_max: usize) -> Result<Bytes, String> {
    match Limited::new(body, bytes_max).collect().await {
        Ok(collected) => Ok(collected.to_bytes()),
        Err(error) if error.is::<LengthLimitError>() => Err("http: POST too large".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

/// Reads a JSON object. See [`parse_json`].
pub(crate) async fn read_json<T: DeserializeOwned>(body: impl RequestBody) -> Result<T, Failure> {
    let bytes = read(body, JSON_BYTES_MAX).await.map_err(Failure::bad_request)?;
    parse_json(&bytes).ok_or_else(|| Failure::bad_request("Invalid JSON in request body."))
}

/// Parses the first JSON value of `text`, which must be an object. Field names match in any case,
/// so `T` names them in lower case, and a null field counts as missing.
pub(crate) fn parse_json<T: DeserializeOwned>(text: &[u8]) -> Option<T> {
    let value = Deserializer::from_slice(text).into_iter::<Value>().next()?.ok()?;
    if !value.is_object() {
        return None;
    }
    serde_json::from_value(normalize(value)).ok()
}

/// Lowers the case of field names, and drops null fields. The parser has bounded the depth of this
/// recursion.
fn normalize(value: Value) -> Value {
    let Value::Object(fields) = value else {
        return value;
    };
    let fields = fields.into_iter().filter(|(_, value)| !value.is_null());
    fields.map(|(name, value)| (name.to_ascii_lowercase(), normalize(value))).collect()
}
