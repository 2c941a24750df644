use crate::signature::Signature;
use crate::value::{Attribute, md5_of_attributes};
use crate::{Code, Receipt, names, query, tags};
use http::request::Parts;
use ottla_types::{LeaderEpoch, TopicId, TopicIdPartition, Uuid};
use serde_json::{Value, json};

const SIGNED_AT_MS: i64 = 1_799_409_600_000;

/// botocore has signed this for the body `{}`, with the secret `secret`.
fn signed(target: &str, signed_headers: &str) -> Parts {
    let authorization = format!(
        "AWS4-HMAC-SHA256 Credential=alice/20270108/ottla/sqs/aws4_request, SignedHeaders={signed_headers}, \
         Signature=c4d1b98bb05bf1fe22f2edb286d0dfd0f06161bdc0f0f6ed4d63d26a5513b88e"
    );
    let request = http::Request::post("/000000000000/a%20b?z=1&a=%2F")
        .header("host", "h:9324")
        .header("x-amz-target", target)
        .header("x-spaces", "a   b")
        .header("x-amz-date", "20270108T120000Z")
        .header("authorization", authorization);
    request.body(()).unwrap().into_parts().0
}

#[test]
fn a_signature_covers_the_action_the_body_and_the_time() {
    const ALL: &str = "host;x-amz-date;x-amz-target;x-spaces";
    let verify = |request: &Parts, body: &str, secret, minutes: i64| {
        let signature = Signature::of(request).unwrap();
        let checked = signature.check(request, SIGNED_AT_MS + minutes * 60_000);
        checked.and_then(|()| signature.verify(request, body.as_bytes(), secret)).map_err(|error| error.code)
    };
    let (request, other) = (signed("AmazonSQS.ListQueues", ALL), signed("AmazonSQS.PurgeQueue", ALL));
    assert_eq!([-15, 15].map(|minutes| verify(&request, "{}", "secret", minutes)), [Ok(()); 2]);
    for (request, body, secret, minutes) in [
        (&other, "{}", "secret", 0),
        (&request, "{ }", "secret", 0),
        (&request, "{}", "secreT", 0),
        (&request, "{}", "secret", 16),
        (&request, "{}", "secret", -16),
    ] {
        assert_eq!(verify(request, body, secret, minutes), Err(Code::SignatureDoesNotMatch));
    }
    let partly = signed("AmazonSQS.ListQueues", "host;x-amz-date");
    assert_eq!(verify(&partly, "{}", "secret", 0), Err(Code::IncompleteSignature));
}

#[test]
fn the_digest_of_attributes_covers_names_types_and_values() {
    let attributes =
        [Attribute::of_header("b", b"\0\xff", None), Attribute::of_header("n", b"7", Some("Number.int"))];
    assert_eq!(md5_of_attributes(&attributes).unwrap(), "aea33dd33599cb2d1babfbccf1656106");
    assert_eq!(md5_of_attributes(&[]), None);
}

/// Workers keep their receipts through an upgrade.
#[test]
fn a_receipt_keeps_its_format_and_fits_only_its_queue() {
    let handle = "Acx-bAvAjkZqsJGnlpAhv1sAAAAAAAAAAAAAAAAAAQAAAaL3U60bAAAAACl93gk";
    let topic_id = TopicId(Uuid::from_u128(0xcc7e_6c0b_c08e_466a_b091_a796_9021_bf5b));
    let id = TopicIdPartition { topic_id, partition: 0 };
    let receipt =
        Receipt { id, offset: 0, count: 1, created_ms: 0x01a2_f753_ad1b, leader_epoch: LeaderEpoch(0) };
    assert_eq!(Receipt::decode(handle, "q"), Ok(receipt));
    let damaged = handle.replace("AQAA", "AgAA");
    for (handle, queue) in [(handle, "r"), (&handle[..60], "q"), (&damaged, "q"), ("é", "q")] {
        assert_eq!(Receipt::decode(handle, queue).unwrap_err().code, Code::ReceiptHandleIsInvalid);
    }
}

#[test]
fn a_form_becomes_the_json_of_the_same_request() {
    let form = "Action=SendMessageBatch&Version=2012-11-05&E.10.Id=b&E.2.Id=a&E.2.DelaySeconds=5\
                &E.2.MessageAttribute.1.Name=n&E.2.MessageAttribute.1.Value.StringValue=%C3%A9+x";
    let (action, json) =
        query::to_json(form.replace("E.", "SendMessageBatchRequestEntry.").as_bytes(), "/1/q").unwrap();
    let first = json!({"Id": "a", "DelaySeconds": 5, "MessageAttributes": {"n": {"StringValue": "é x"}}});
    assert_eq!(action, "SendMessageBatch");
    assert_eq!(
        serde_json::from_slice::<Value>(&json).unwrap(),
        json!({"QueueUrl": "/1/q", "Entries": [first, {"Id": "b"}]})
    );
    for bad in
        ["a=1&a=2", "a=1&a.1=2", "a.1=2&a=1", "Tag.x.Key=a", "DelaySeconds=x", "a=%FF", "a.b.c.d.e.f.g=1"]
    {
        let error = query::to_json(format!("Action=A&{bad}").as_bytes(), "/").unwrap_err();
        assert_eq!(error.code, Code::InvalidParameterValue, "{bad}");
    }
}

#[test]
fn a_body_stays_text_in_xml() {
    let xml = query::response("ReceiveMessage", &json!({"Messages": [{"Body": "</Body>&\r\n"}]}), "1");
    assert!(xml.contains("<Message><Body>&#60;/Body&#62;&#38;&#13;\n</Body></Message>"), "{xml}");
}

#[test]
fn names_and_tags_come_back_as_they_were() {
    assert_eq!(names::of_url(&names::url("http://h", "a/b c%")).unwrap(), "a/b c%");
    assert_eq!(names::of_arn(&names::arn("r", "a:b")), Ok("a:b"));
    let all = [("a=&".to_owned(), " é,+".to_owned()), ("b".to_owned(), String::new())].into();
    assert_eq!(tags::parse(&tags::encode(&all).unwrap().unwrap()), all);
}
