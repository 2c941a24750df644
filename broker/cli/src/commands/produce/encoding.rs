//! Writes keys and values with the schemas that the options name.

use super::ProduceArgs;
use crate::exit::Usage;
use crate::schemas::WORKER;
use anyhow::{Context, anyhow, bail};
use ottla_client::OutgoingRecord;
use ottla_decode::Side;
use ottla_schemas::{Encoder, Target};

const NO_REGISTRY: Usage =
    Usage("a subject needs --schema-registry, or schema.registry.url in --command-config");

pub(super) struct Encoding(Vec<(Side, Encoder)>);

impl Encoding {
    pub(super) async fn load(args: &ProduceArgs) -> anyhow::Result<Self> {
        if args.schemas.schema_registry.is_some() && args.schema.is_none() && args.key_schema.is_none() {
            bail!(Usage("--schema-registry needs --schema or --key-schema"));
        }
        let mut encoders = Vec::new();
        for (side, subject) in [(Side::Key, &args.key_schema), (Side::Value, &args.schema)] {
            let message = args.schemas.message(side);
            let target = match (subject, args.schemas.file(side)) {
                (Some(subject), _) => {
                    let Some(registry) = args.schemas.registry(&args.connect)? else { bail!(NO_REGISTRY) };
                    registry.target(subject, &side.subject(&args.topic), message).await
                }
                (None, Some(file)) => file.read().map(|source| Target { source, id: None, message }),
                (None, None) => continue,
            };
            let target = target.map_err(anyhow::Error::msg)?;
            // A schema that overwhelms the libraries then gives an error instead of a crash.
            WORKER.compile(target.source.clone()).await.map_err(anyhow::Error::msg)?;
            encoders.push((side, Encoder::new(&target).map_err(anyhow::Error::msg)?));
        }
        Ok(Self(encoders))
    }

    /// Null stays null.
    pub(super) fn apply(&self, mut record: OutgoingRecord) -> anyhow::Result<OutgoingRecord> {
        for (side, encoder) in &self.0 {
            let name = side.name();
            let part = if *side == Side::Key { &mut record.key } else { &mut record.value };
            let Some(bytes) = part else { continue };
            let json = str::from_utf8(bytes).with_context(|| format!("the {name} is not JSON"))?;
            let encoded = encoder
                .encode(json.trim_start_matches('\u{feff}'))
                .map_err(|error| anyhow!("the {name} does not fit its schema: {error}"))?;
            *bytes = encoded.bytes.into();
            record.headers.retain(|(name, _)| name != side.schema_header());
            record
                .headers
                .extend(encoded.header.map(|header| (side.schema_header().to_owned(), Some(header.into()))));
        }
        Ok(record)
    }
}
