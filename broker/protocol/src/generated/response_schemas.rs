// This file is written by broker/protocol/generate.py.

use crate::ApiKey;
use crate::schema::{Field, Kind::*, tagged, within};

pub fn schema(key: ApiKey) -> &'static [Field] {
    match key {
        ApiKey::ApiVersions => API_VERSIONS,
        ApiKey::ConsumerGroupDescribe => CONSUMER_GROUP_DESCRIBE,
        ApiKey::DescribeAcls => DESCRIBE_ACLS,
        ApiKey::DescribeConfigs => DESCRIBE_CONFIGS,
        ApiKey::DescribeGroups => DESCRIBE_GROUPS,
        ApiKey::Fetch => FETCH,
        ApiKey::FindCoordinator => FIND_COORDINATOR,
        ApiKey::ListGroups => LIST_GROUPS,
        ApiKey::ListOffsets => LIST_OFFSETS,
        ApiKey::Metadata => METADATA,
        ApiKey::OffsetFetch => OFFSET_FETCH,
        ApiKey::SaslAuthenticate => SASL_AUTHENTICATE,
        ApiKey::SaslHandshake => SASL_HANDSHAKE,
        ApiKey::ShareGroupDescribe => SHARE_GROUP_DESCRIBE,
        _ => &[],
    }
}

const API_VERSIONS: &[Field] = &[
    within(0, i16::MAX, &Fixed(2)),
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Fixed(2)),
        within(0, i16::MAX, &Fixed(2)),
        within(0, i16::MAX, &Fixed(2)),
    ])),
    within(1, i16::MAX, &Fixed(4)),
    tagged(0, &Structs(&[
        within(3, i16::MAX, &Text),
        within(3, i16::MAX, &Fixed(2)),
        within(3, i16::MAX, &Fixed(2)),
    ])),
    tagged(1, &Fixed(8)),
    tagged(2, &Structs(&[
        within(3, i16::MAX, &Text),
        within(3, i16::MAX, &Fixed(2)),
        within(3, i16::MAX, &Fixed(2)),
    ])),
    tagged(3, &Fixed(1)),
];

const CONSUMER_GROUP_DESCRIBE: &[Field] = &[
    within(0, i16::MAX, &Fixed(4)),
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Fixed(2)),
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Fixed(4)),
        within(0, i16::MAX, &Fixed(4)),
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Structs(&[
            within(0, i16::MAX, &Text),
            within(0, i16::MAX, &Text),
            within(0, i16::MAX, &Text),
            within(0, i16::MAX, &Fixed(4)),
            within(0, i16::MAX, &Text),
            within(0, i16::MAX, &Text),
            within(0, i16::MAX, &Array(&Text)),
            within(0, i16::MAX, &Text),
            within(0, i16::MAX, &Struct(&[
                within(0, i16::MAX, &Structs(&[
                    within(0, i16::MAX, &Fixed(16)),
                    within(0, i16::MAX, &Text),
                    within(0, i16::MAX, &Array(&Fixed(4))),
                ])),
            ])),
            within(0, i16::MAX, &Struct(&[
                within(0, i16::MAX, &Structs(&[
                    within(0, i16::MAX, &Fixed(16)),
                    within(0, i16::MAX, &Text),
                    within(0, i16::MAX, &Array(&Fixed(4))),
                ])),
            ])),
            within(1, i16::MAX, &Fixed(1)),
        ])),
        within(0, i16::MAX, &Fixed(4)),
    ])),
];

const DESCRIBE_ACLS: &[Field] = &[
    within(0, i16::MAX, &Fixed(4)),
    within(0, i16::MAX, &Fixed(2)),
    within(0, i16::MAX, &Text),
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Fixed(1)),
        within(0, i16::MAX, &Text),
        within(1, i16::MAX, &Fixed(1)),
        within(0, i16::MAX, &Structs(&[
            within(0, i16::MAX, &Text),
            within(0, i16::MAX, &Text),
            within(0, i16::MAX, &Fixed(1)),
            within(0, i16::MAX, &Fixed(1)),
        ])),
    ])),
];

const DESCRIBE_CONFIGS: &[Field] = &[
    within(0, i16::MAX, &Fixed(4)),
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Fixed(2)),
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Fixed(1)),
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Structs(&[
            within(0, i16::MAX, &Text),
            within(0, i16::MAX, &Text),
            within(0, i16::MAX, &Fixed(1)),
            within(1, i16::MAX, &Fixed(1)),
            within(0, i16::MAX, &Fixed(1)),
            within(1, i16::MAX, &Structs(&[
                within(1, i16::MAX, &Text),
                within(1, i16::MAX, &Text),
                within(1, i16::MAX, &Fixed(1)),
            ])),
            within(3, i16::MAX, &Fixed(1)),
            within(3, i16::MAX, &Text),
        ])),
    ])),
];

const DESCRIBE_GROUPS: &[Field] = &[
    within(1, i16::MAX, &Fixed(4)),
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Fixed(2)),
        within(6, i16::MAX, &Text),
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Structs(&[
            within(0, i16::MAX, &Text),
            within(4, i16::MAX, &Text),
            within(0, i16::MAX, &Text),
            within(0, i16::MAX, &Text),
            within(0, i16::MAX, &Blob),
            within(0, i16::MAX, &Blob),
        ])),
        within(3, i16::MAX, &Fixed(4)),
    ])),
];

const FETCH: &[Field] = &[
    within(1, i16::MAX, &Fixed(4)),
    within(7, i16::MAX, &Fixed(2)),
    within(7, i16::MAX, &Fixed(4)),
    within(0, i16::MAX, &Structs(&[
        within(0, 12, &Text),
        within(13, i16::MAX, &Fixed(16)),
        within(0, i16::MAX, &Structs(&[
            within(0, i16::MAX, &Fixed(4)),
            within(0, i16::MAX, &Fixed(2)),
            within(0, i16::MAX, &Fixed(8)),
            within(4, i16::MAX, &Fixed(8)),
            within(5, i16::MAX, &Fixed(8)),
            tagged(0, &Struct(&[
                within(12, i16::MAX, &Fixed(4)),
                within(12, i16::MAX, &Fixed(8)),
            ])),
            tagged(1, &Struct(&[
                within(12, i16::MAX, &Fixed(4)),
                within(12, i16::MAX, &Fixed(4)),
            ])),
            tagged(2, &Struct(&[
                within(0, i16::MAX, &Fixed(8)),
                within(0, i16::MAX, &Fixed(4)),
            ])),
            within(4, i16::MAX, &Structs(&[
                within(4, i16::MAX, &Fixed(8)),
                within(4, i16::MAX, &Fixed(8)),
            ])),
            within(11, i16::MAX, &Fixed(4)),
            within(0, i16::MAX, &Blob),
        ])),
    ])),
    tagged(0, &Structs(&[
        within(16, i16::MAX, &Fixed(4)),
        within(16, i16::MAX, &Text),
        within(16, i16::MAX, &Fixed(4)),
        within(16, i16::MAX, &Text),
    ])),
];

const FIND_COORDINATOR: &[Field] = &[
    within(1, i16::MAX, &Fixed(4)),
    within(0, 3, &Fixed(2)),
    within(1, 3, &Text),
    within(0, 3, &Fixed(4)),
    within(0, 3, &Text),
    within(0, 3, &Fixed(4)),
    within(4, i16::MAX, &Structs(&[
        within(4, i16::MAX, &Text),
        within(4, i16::MAX, &Fixed(4)),
        within(4, i16::MAX, &Text),
        within(4, i16::MAX, &Fixed(4)),
        within(4, i16::MAX, &Fixed(2)),
        within(4, i16::MAX, &Text),
    ])),
];

const LIST_GROUPS: &[Field] = &[
    within(1, i16::MAX, &Fixed(4)),
    within(0, i16::MAX, &Fixed(2)),
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Text),
        within(4, i16::MAX, &Text),
        within(5, i16::MAX, &Text),
    ])),
];

const LIST_OFFSETS: &[Field] = &[
    within(2, i16::MAX, &Fixed(4)),
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Structs(&[
            within(0, i16::MAX, &Fixed(4)),
            within(0, i16::MAX, &Fixed(2)),
            within(1, i16::MAX, &Fixed(8)),
            within(1, i16::MAX, &Fixed(8)),
            within(4, i16::MAX, &Fixed(4)),
        ])),
    ])),
];

const METADATA: &[Field] = &[
    within(3, i16::MAX, &Fixed(4)),
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Fixed(4)),
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Fixed(4)),
        within(1, i16::MAX, &Text),
    ])),
    within(2, i16::MAX, &Text),
    within(1, i16::MAX, &Fixed(4)),
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Fixed(2)),
        within(0, i16::MAX, &Text),
        within(10, i16::MAX, &Fixed(16)),
        within(1, i16::MAX, &Fixed(1)),
        within(0, i16::MAX, &Structs(&[
            within(0, i16::MAX, &Fixed(2)),
            within(0, i16::MAX, &Fixed(4)),
            within(0, i16::MAX, &Fixed(4)),
            within(7, i16::MAX, &Fixed(4)),
            within(0, i16::MAX, &Array(&Fixed(4))),
            within(0, i16::MAX, &Array(&Fixed(4))),
            within(5, i16::MAX, &Array(&Fixed(4))),
        ])),
        within(8, i16::MAX, &Fixed(4)),
    ])),
    within(8, 10, &Fixed(4)),
    within(13, i16::MAX, &Fixed(2)),
];

const OFFSET_FETCH: &[Field] = &[
    within(3, i16::MAX, &Fixed(4)),
    within(0, 7, &Structs(&[
        within(0, 7, &Text),
        within(0, 7, &Structs(&[
            within(0, 7, &Fixed(4)),
            within(0, 7, &Fixed(8)),
            within(5, 7, &Fixed(4)),
            within(0, 7, &Text),
            within(0, 7, &Fixed(2)),
        ])),
    ])),
    within(2, 7, &Fixed(2)),
    within(8, i16::MAX, &Structs(&[
        within(8, i16::MAX, &Text),
        within(8, i16::MAX, &Structs(&[
            within(8, 9, &Text),
            within(10, i16::MAX, &Fixed(16)),
            within(8, i16::MAX, &Structs(&[
                within(8, i16::MAX, &Fixed(4)),
                within(8, i16::MAX, &Fixed(8)),
                within(8, i16::MAX, &Fixed(4)),
                within(8, i16::MAX, &Text),
                within(8, i16::MAX, &Fixed(2)),
            ])),
        ])),
        within(8, i16::MAX, &Fixed(2)),
    ])),
];

const SASL_AUTHENTICATE: &[Field] = &[
    within(0, i16::MAX, &Fixed(2)),
    within(0, i16::MAX, &Text),
    within(0, i16::MAX, &Blob),
    within(1, i16::MAX, &Fixed(8)),
];

const SASL_HANDSHAKE: &[Field] = &[
    within(0, i16::MAX, &Fixed(2)),
    within(0, i16::MAX, &Array(&Text)),
];

const SHARE_GROUP_DESCRIBE: &[Field] = &[
    within(0, i16::MAX, &Fixed(4)),
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Fixed(2)),
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Fixed(4)),
        within(0, i16::MAX, &Fixed(4)),
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Structs(&[
            within(0, i16::MAX, &Text),
            within(0, i16::MAX, &Text),
            within(0, i16::MAX, &Fixed(4)),
            within(0, i16::MAX, &Text),
            within(0, i16::MAX, &Text),
            within(0, i16::MAX, &Array(&Text)),
            within(0, i16::MAX, &Struct(&[
                within(0, i16::MAX, &Structs(&[
                    within(0, i16::MAX, &Fixed(16)),
                    within(0, i16::MAX, &Text),
                    within(0, i16::MAX, &Array(&Fixed(4))),
                ])),
            ])),
        ])),
        within(0, i16::MAX, &Fixed(4)),
    ])),
];
