//! Calls any RPC by its descriptor, with a request written as JSON.

use std::sync::LazyLock;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use client::{BytesCodec, Channel};
use harness::poll::DEADLINE;
use prost::Message as _;
use prost_reflect::{
    DescriptorPool, DynamicMessage, Kind, MessageDescriptor, MethodDescriptor, Value as Field,
};
use serde_json::Value;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::identity::NO_MESSAGE;

static DESCRIPTORS: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(proto::FILE_DESCRIPTOR_SET).unwrap());

/// Every RPC of the `.proto` files.
pub fn methods() -> Vec<MethodDescriptor> {
    DESCRIPTORS.services().flat_map(|service| service.methods().collect::<Vec<_>>()).collect()
}

/// `Service/Method`, without the package.
pub fn short_name(method: &MethodDescriptor) -> String {
    format!("{}/{}", method.parent_service().name(), method.name())
}

pub fn method(name: &str) -> MethodDescriptor {
    let found = methods().into_iter().find(|method| short_name(method) == name);
    found.unwrap_or_else(|| panic!("{name} is no RPC"))
}

/// Sends one request and returns the first response, or the error's message.
pub async fn call(
    channel: &Channel,
    call: (&str, &str),
    metadata: &[(&'static str, &str)],
) -> Result<Bytes, String> {
    Stream::open(channel, call, metadata).await?.next().await
}

/// An open call.
pub struct Stream {
    name: String,
    request: Bytes,
    /// `None` unless the RPC takes a stream of requests.
    requests: Option<mpsc::Sender<Bytes>>,
    responses: tonic::Streaming<Bytes>,
}

impl Stream {
    /// Sends the first request.
    pub async fn open(
        channel: &Channel,
        (name, request): (&str, &str),
        metadata: &[(&'static str, &str)],
    ) -> Result<Self, String> {
        let method = method(name);
        let message = to_message(&method.input(), &serde_json::from_str(request).unwrap());
        let request = Bytes::from(message.encode_to_vec());
        let (requests, receiver) = mpsc::channel(1);
        requests.try_send(request.clone()).unwrap();
        let requests = method.is_client_streaming().then_some(requests);
        let mut call = tonic::Request::new(ReceiverStream::new(receiver));
        for (key, value) in metadata {
            call.metadata_mut().insert(*key, value.parse().unwrap());
        }
        let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
        let mut grpc = tonic::client::Grpc::new(channel.clone());
        let opened = in_time(name, async {
            grpc.ready().await.unwrap();
            grpc.streaming(call, path.parse().unwrap(), BytesCodec).await
        });
        Ok(Self { name: name.to_owned(), request, requests, responses: opened.await?.into_inner() })
    }

    /// The next response, or the message of the error or of a watch's cancellation.
    pub async fn next(&mut self) -> Result<Bytes, String> {
        let response = in_time(&self.name, self.responses.message()).await?.ok_or(NO_MESSAGE)?;
        if self.name == "Watch/Watch" {
            let watch = proto::etcdserverpb::WatchResponse::decode(response.clone()).unwrap();
            return if watch.canceled { Err(watch.cancel_reason) } else { Ok(response) };
        }
        Ok(response)
    }

    /// Sends another request.
    pub fn send(&self, request: &str) {
        let message =
            to_message(&method(&self.name).input(), &serde_json::from_str(request).unwrap());
        self.requests.as_ref().unwrap().try_send(message.encode_to_vec().into()).unwrap();
    }

    /// Sends the request again and waits for the next response.
    pub async fn repeat(&mut self) -> Result<(), String> {
        self.requests.as_ref().unwrap().try_send(self.request.clone()).unwrap();
        self.next().await.map(drop)
    }
}

async fn in_time<T>(
    name: &str,
    step: impl Future<Output = Result<T, tonic::Status>>,
) -> Result<T, String> {
    let result = tokio::time::timeout(DEADLINE, step).await;
    let result = result.unwrap_or_else(|_| panic!("{name} timed out"));
    result.map_err(|status| status.message().to_owned())
}

fn to_message(descriptor: &MessageDescriptor, json: &Value) -> DynamicMessage {
    let mut message = DynamicMessage::new(descriptor.clone());
    for (name, value) in json.as_object().unwrap() {
        let field = descriptor.get_field_by_name(name).unwrap_or_else(|| panic!("no {name}"));
        message.set_field(&field, to_field(&field.kind(), value));
    }
    message
}

fn to_field(kind: &Kind, value: &Value) -> Field {
    match (kind, value) {
        (_, Value::Array(items)) => {
            Field::List(items.iter().map(|item| to_field(kind, item)).collect())
        }
        (Kind::Message(descriptor), _) => Field::Message(to_message(descriptor, value)),
        (Kind::Enum(values), Value::String(name)) => {
            Field::EnumNumber(values.get_value_by_name(name).unwrap().number())
        }
        (Kind::Bytes, Value::String(text)) => Field::Bytes(text.clone().into()),
        (Kind::String, Value::String(text)) => Field::String(text.clone()),
        (Kind::Bool, Value::Bool(flag)) => Field::Bool(*flag),
        (Kind::Int64, _) => Field::I64(value.as_i64().unwrap()),
        (Kind::Uint64, _) => Field::U64(value.as_u64().unwrap()),
        _ => panic!("{value} is no {kind:?}"),
    }
}

/// The same request as the gateway takes it: bytes in base64, and 64-bit integers as strings.
pub fn to_gateway_json(kind: &Kind, value: &Value) -> Value {
    match (kind, value) {
        (_, Value::Array(items)) => items.iter().map(|item| to_gateway_json(kind, item)).collect(),
        (Kind::Message(descriptor), Value::Object(fields)) => {
            let kind = |name| descriptor.get_field_by_name(name).unwrap().kind();
            fields.iter().map(|(name, value)| (name, to_gateway_json(&kind(name), value))).collect()
        }
        (Kind::Bytes, Value::String(text)) => BASE64.encode(text).into(),
        (_, Value::Number(number)) => number.to_string().into(),
        _ => value.clone(),
    }
}
