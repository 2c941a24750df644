//! Turns JSON into a key or a value, as Confluent's serializers would write it.

use crate::source::Language;
use crate::{Result, Source, avro, json_schema, protobuf};
use ottla_decode::SchemaId;
use serde::{Deserialize, Serialize};

pub(crate) const ONLY_PROTOBUF: &str = "only a Protobuf schema has messages to choose from";

/// The schema with which to write.
#[derive(Debug, Serialize, Deserialize)]
pub struct Target {
    pub source: Source,
    /// A number goes into a prefix, and a GUID into a header. A schema from a file has neither.
    pub id: Option<SchemaId>,
    /// The name of a Protobuf message. The default is the first one.
    pub message: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Encoded {
    pub bytes: Vec<u8>,
    /// The value of the header that names the schema.
    pub header: Option<Vec<u8>>,
}

enum Codec {
    Avro(ottla_decode::avro::Layout),
    Protobuf(protobuf::Writer),
    Json(json_schema::Validator),
}

/// Runs the libraries in this process, so a broker must use [`crate::worker::Worker::encode`] instead.
pub struct Encoder {
    codec: Codec,
    prefix: Vec<u8>,
    header: Option<Vec<u8>>,
}

impl Encoder {
    pub fn new(Target { source, id, message }: &Target) -> Result<Self> {
        let codec = match (source.language, message) {
            (Language::Protobuf, _) => {
                Codec::Protobuf(protobuf::Writer::new(protobuf::parse(source)?, message.as_deref())?)
            }
            (_, Some(_)) => return Err(ONLY_PROTOBUF.to_owned()),
            (Language::Avro, None) => Codec::Avro(avro::compile(source)?),
            (Language::Json, None) => Codec::Json(json_schema::Validator::new(source)?),
        };
        let Some(id) = id else { return Ok(Self { codec, prefix: Vec::new(), header: None }) };
        let mut frame = id.to_bytes();
        if let Codec::Protobuf(writer) = &codec {
            writer.write_indexes(&mut frame)?;
        }
        Ok(match id {
            SchemaId::Number(_) => Self { codec, prefix: frame, header: None },
            SchemaId::Guid(_) => Self { codec, prefix: Vec::new(), header: Some(frame) },
        })
    }

    /// Accepts the JSON that the decoder shows. Nothing of it is dropped: an unknown field is an error.
    pub fn encode(&self, json: &str) -> Result<Encoded> {
        let mut bytes = self.prefix.clone();
        match &self.codec {
            Codec::Avro(layout) => avro::encode(layout, json, &mut bytes)?,
            Codec::Protobuf(writer) => writer.encode(json, &mut bytes)?,
            Codec::Json(validator) => {
                validator.check(json)?;
                bytes.extend_from_slice(json.as_bytes());
            }
        }
        Ok(Encoded { bytes, header: self.header.clone() })
    }
}

pub(crate) fn write_zigzag(value: i64, out: &mut Vec<u8>) {
    prost::encoding::encode_varint(((value << 1) ^ (value >> 63)).cast_unsigned(), out);
}
