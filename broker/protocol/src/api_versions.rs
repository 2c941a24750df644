//! The fields of an ApiVersions request that the struct of `kafka-protocol` lacks (KIP-1242).

use crate::StrBytes;
use crate::wire::{Reader, WireError};
use bytes::Bytes;
use ottla_types::{BrokerId, ErrorCode};

const FIRST_VERSION: i16 = 5;

/// The broker that a client intends to connect to. A client that is bootstrapping names neither field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IntendedBroker {
    pub cluster_id: Option<StrBytes>,
    pub node_id: Option<BrokerId>,
}

impl IntendedBroker {
    /// Reads the fields from the body of a request.
    ///
    /// # Errors
    /// Fails if the body is malformed.
    pub fn decode(body: Bytes, version: i16) -> Result<Self, WireError> {
        if version < FIRST_VERSION {
            return Ok(Self { cluster_id: None, node_id: None });
        }
        let mut reader = Reader::new(body, true);
        let _software_name = reader.string()?;
        let _software_version = reader.string()?;
        let cluster_id = reader.nullable_string()?;
        let node_id = Some(BrokerId(reader.i32()?)).filter(|id| *id != BrokerId::NONE);
        Ok(Self { cluster_id, node_id })
    }

    /// Compares the intended broker with the one that has received the request.
    ///
    /// # Errors
    /// `InvalidRequest` if only one field is set, and `RebootstrapRequired` if either differs.
    pub fn check(&self, cluster_id: &str, node_id: BrokerId) -> Result<(), ErrorCode> {
        match (self.cluster_id.as_deref(), self.node_id) {
            (None, None) => Ok(()),
            (Some(cluster), Some(node)) if cluster == cluster_id && node == node_id => Ok(()),
            (Some(_), Some(_)) => Err(ErrorCode::RebootstrapRequired),
            (Some(_), None) | (None, Some(_)) => Err(ErrorCode::InvalidRequest),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::ApiVersionsRequest;
    use crate::{ApiKey, RequestBody, decode_request, encode_request};
    use bytes::BytesMut;

    const NAMING_NODE_7_OF_C: &[u8] = b"\x02a\x021\x02c\0\0\0\x07\0";

    #[test]
    fn another_cluster_or_node_requires_a_new_bootstrap() {
        let intended = IntendedBroker::decode(Bytes::from_static(NAMING_NODE_7_OF_C), 5).unwrap();
        assert_eq!(intended.check("c", BrokerId(7)), Ok(()));
        assert_eq!(intended.check("d", BrokerId(7)), Err(ErrorCode::RebootstrapRequired));
        assert_eq!(intended.check("c", BrokerId(8)), Err(ErrorCode::RebootstrapRequired));
        let half = IntendedBroker { node_id: None, ..intended };
        assert_eq!(half.check("c", BrokerId(7)), Err(ErrorCode::InvalidRequest));
    }

    #[test]
    fn the_request_struct_skips_the_fields_and_writes_their_defaults() {
        let request = ApiVersionsRequest::default()
            .with_client_software_name("a".into())
            .with_client_software_version("1".into());
        let request = RequestBody::from(request);
        let mut encoded = BytesMut::new();
        encode_request(&request, 5, &mut encoded).unwrap();
        assert_eq!(&encoded[..], b"\x02a\x021\0\xff\xff\xff\xff\0");
        assert_eq!(
            decode_request(ApiKey::ApiVersions, 5, Bytes::from_static(NAMING_NODE_7_OF_C)),
            Ok(request)
        );
    }
}
