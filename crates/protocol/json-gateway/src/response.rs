//! Turns the output of a call into an HTTP response.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use http::header::{CONTENT_TYPE, WWW_AUTHENTICATE};
use http::{HeaderValue, Response, StatusCode};
use http_body::{Frame, SizeHint};
use proto::error::Code;
use service::Error;

use crate::call::Output;
use crate::pieces::Pieces;
use crate::{Route, error};

/// The body of a gateway response: one JSON value, or a stream of lines.
pub struct Body(Content);

enum Content {
    /// Empty once it has been sent.
    Whole(Bytes),
    Pieces(Pieces),
    Lines(BoxStream<'static, Bytes>),
}

/// A part of a body.
pub(crate) enum Part {
    /// A whole JSON value.
    Value(Bytes),
    /// A piece of the body's only value, or the error that cuts it off.
    Piece(Result<Bytes, Error>),
}

/// The response to a call. As in Go, a stream's headers wait for its first message, so that an
/// early error determines the HTTP status.
pub(crate) async fn from_output(route: &Route, output: Result<Output, Error>) -> Response<Body> {
    let mut lines = match output {
        Ok(Output::Unary(body)) => return success(Content::Whole(body)),
        Ok(Output::Pieces(pieces)) => return success(Content::Pieces(pieces)),
        Ok(Output::Stream(lines)) => lines,
        Err(error) if route.descriptor().is_server_streaming() => return stream_error(&error),
        Err(error) => return unary_error(&error),
    };

    match lines.next().await {
        Some(Ok(first)) => {
            let rest = lines.map(|line| line.unwrap_or_else(|error| error::stream_line(&error)));
            success(Content::Lines(stream::iter([first]).chain(rest).boxed()))
        }
        Some(Err(error)) => stream_error(&error),
        None => Response::new(Body(Content::Lines(stream::empty().boxed()))),
    }
}

pub(crate) fn unary_error(error: &Error) -> Response<Body> {
    let mut response =
        json(error::http_status(error.code), Content::Whole(error::unary_body(error)));
    if error.code == Code::Unauthenticated
        && let Ok(challenge) = HeaderValue::from_str(&error.message)
    {
        response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
    }
    response
}

/// As in Go, even this single line is a chunk, for clients that read every stream by chunks.
fn stream_error(error: &Error) -> Response<Body> {
    let line = stream::iter([error::stream_line(error)]).boxed();
    json(error::http_status(error.code), Content::Lines(line))
}

/// grpc-gateway passes on the headers of the gRPC response, which an early error does not have.
fn success(content: Content) -> Response<Body> {
    let mut response = json(StatusCode::OK, content);
    let content_type = HeaderValue::from_static("application/grpc");
    response.headers_mut().insert("grpc-metadata-content-type", content_type);
    response
}

fn json(status: StatusCode, content: Content) -> Response<Body> {
    let mut response = Response::new(Body(content));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

impl Body {
    pub(crate) const fn empty() -> Self {
        Self(Content::Whole(Bytes::new()))
    }

    pub(crate) fn into_parts(self) -> BoxStream<'static, Part> {
        match self.0 {
            Content::Whole(bytes) if bytes.is_empty() => stream::empty().boxed(),
            Content::Whole(bytes) => stream::iter([Part::Value(bytes)]).boxed(),
            Content::Pieces(pieces) => pieces.text.map(Part::Piece).boxed(),
            Content::Lines(lines) => lines.map(Part::Value).boxed(),
        }
    }
}

impl http_body::Body for Body {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        let chunk = match &mut self.0 {
            Content::Whole(bytes) if bytes.is_empty() => Poll::Ready(None),
            Content::Whole(bytes) => Poll::Ready(Some(Ok(std::mem::take(bytes)))),
            Content::Pieces(pieces) => pieces.text.poll_next_unpin(context),
            Content::Lines(lines) => lines.poll_next_unpin(context).map(|line| line.map(Ok)),
        };

        if let Content::Pieces(Pieces { bytes: Some(left), .. }) = &mut self.0
            && let Poll::Ready(Some(Ok(piece))) = &chunk
        {
            *left = left.saturating_sub(piece.len() as u64);
        }
        chunk.map_ok(Frame::data)
    }

    fn is_end_stream(&self) -> bool {
        matches!(&self.0, Content::Whole(bytes) if bytes.is_empty())
    }

    fn size_hint(&self) -> SizeHint {
        match &self.0 {
            Content::Whole(bytes) => SizeHint::with_exact(bytes.len() as u64),
            Content::Pieces(Pieces { bytes: Some(bytes), .. }) => SizeHint::with_exact(*bytes),
            Content::Pieces(_) | Content::Lines(_) => SizeHint::default(),
        }
    }
}
