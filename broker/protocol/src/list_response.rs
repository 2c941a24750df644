//! Encodes a long list one entry at a time. Before they are encoded, entries take five to fifteen times as much memory.

use crate::frame::LENGTH_BYTES;
use crate::wire::put_unsigned_varint;
use crate::{ApiKey, EncodeError, ResponseBody, encode_response};
use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages as m;
use kafka_protocol::protocol::Encodable;
use std::marker::PhantomData;

/// A response whose last field is a list, in every version.
pub trait ListResponse: ResponseBody {
    const KEY: ApiKey;
    type Entry: Encodable;
}

/// The encoded entries of a response.
#[derive(Debug)]
pub struct Entries<Response> {
    version: i16,
    count: u32,
    encoded: BytesMut,
    /// The reason why an entry could not be encoded, which fails the whole response.
    failure: Option<String>,
    response: PhantomData<Response>,
}

impl<Response: ListResponse> Entries<Response> {
    #[must_use]
    pub fn new(version: i16) -> Self {
        Self { version, count: 0, encoded: BytesMut::new(), failure: None, response: PhantomData }
    }

    #[must_use]
    pub fn encoded_bytes(&self) -> usize {
        self.encoded.len()
    }

    pub fn push(&mut self, entry: &Response::Entry) {
        self.count += 1;
        if let Err(error) = entry.encode(&mut self.encoded, self.version) {
            self.failure = Some(error.to_string());
        }
    }

    /// Returns the two parts of the frame. `rest` has the other fields of the response, and an empty list.
    pub fn into_frame(mut self, correlation_id: i32, rest: &Response) -> Result<[Bytes; 2], EncodeError> {
        const NO_TAGGED_FIELDS: u8 = 0;
        const EMPTY_COMPACT_LIST: u8 = 1;
        let fail = |reason: String| EncodeError { key: Response::KEY, version: self.version, reason };
        if let Some(reason) = self.failure {
            return Err(fail(reason));
        }
        let is_flexible = Response::KEY.is_flexible(self.version);
        let empty_list: &[u8] = if is_flexible { &[EMPTY_COMPACT_LIST, NO_TAGGED_FIELDS] } else { &[0; 4] };
        let without_entries = encode_response(Response::KEY, self.version, correlation_id, rest)?;
        let Some(before_list) = without_entries.strip_suffix(empty_list) else {
            return Err(fail("it does not end in an empty list".to_owned()));
        };
        let mut head = BytesMut::from(before_list);
        if is_flexible {
            put_unsigned_varint(&mut head, self.count + 1);
            self.encoded.put_u8(NO_TAGGED_FIELDS);
        } else {
            head.put_u32(self.count);
        }
        let frame_bytes = head.len() - LENGTH_BYTES + self.encoded.len();
        let length = i32::try_from(frame_bytes).map_err(|error| fail(error.to_string()))?;
        (&mut head[..]).put_i32(length);
        Ok([head.freeze(), self.encoded.freeze()])
    }
}

impl<Response: ListResponse> Extend<Response::Entry> for Entries<Response> {
    fn extend<Items: IntoIterator<Item = Response::Entry>>(&mut self, entries: Items) {
        for entry in entries {
            self.push(&entry);
        }
    }
}

macro_rules! list_responses {
    ($($key:ident: $response:ident . $field:ident of $entry:ty;)*) => {
        $(impl ListResponse for m::$response {
            const KEY: ApiKey = ApiKey::$key;
            type Entry = $entry;
        })*

        #[test]
        #[allow(clippy::useless_conversion, reason = "one of the lists is nullable")]
        fn the_frame_equals_that_of_the_whole_response() {
            $(for version in ApiKey::$key.api().min..=ApiKey::$key.api().max {
                for count in [0, 1, 200] {
                    let mut response = m::$response::default().with_throttle_time_ms(9);
                    let mut entries = Entries::new(version);
                    entries.extend(vec![<$entry>::default(); count]);
                    let frame = entries.into_frame(7, &response).unwrap().concat();
                    response.$field = vec![<$entry>::default(); count].into();
                    assert_eq!(frame, encode_response(ApiKey::$key, version, 7, &response).unwrap());
                }
            })*
        }
    };
}

list_responses! {
    DescribeAcls: DescribeAclsResponse.resources of m::describe_acls_response::DescribeAclsResource;
    DescribeClientQuotas: DescribeClientQuotasResponse.entries of m::describe_client_quotas_response::EntryData;
    DescribeConfigs: DescribeConfigsResponse.results of m::describe_configs_response::DescribeConfigsResult;
    DescribeUserScramCredentials: DescribeUserScramCredentialsResponse.results
        of m::describe_user_scram_credentials_response::DescribeUserScramCredentialsResult;
    ListGroups: ListGroupsResponse.groups of m::list_groups_response::ListedGroup;
    ListTransactions: ListTransactionsResponse.transaction_states of m::list_transactions_response::TransactionState;
}
