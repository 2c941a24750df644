//! Random orders of requests, lost responses, failed appends and elections, checked against a model.
//!
//! The model knows only what producers were promised and which markers reached the partitions:
//! - A transaction has one outcome in all its partitions, which is the one that its producer was promised.
//! - Only a transaction whose producer asked for it commits.
//! - A producer gets no new promise after its successor was initialized.
//! - When the faults end, no transaction stays open and the log agrees with the coordinator's memory.

use super::*;
use proptest::prelude::*;

const IDS: [&str; 2] = ["a", "b"];
const PARTITIONS: i32 = 3;

#[derive(Debug, Clone)]
enum Event {
    /// Starts another producer for the id. The earlier ones keep running.
    Spawn {
        id: usize,
        is_v2: bool,
    },
    /// A producer reads its response, or sends its next request.
    Step {
        client: usize,
        choice: i32,
    },
    /// A producer stops waiting, and will repeat its request.
    LoseResponse {
        client: usize,
    },
    /// An earlier request of the new protocol arrives again.
    Duplicate {
        request: usize,
    },
    Append,
    FailAppend,
    Replicate,
    /// One partition receives a marker, or the coordinator learns that all have.
    Deliver {
        marker: usize,
    },
    Advance {
        ms: u64,
    },
    FailOver {
        surviving: usize,
    },
}

fn event() -> impl Strategy<Value = Event> {
    let index = || 0..1_000_usize;
    prop_oneof![
        1 => (0..IDS.len(), any::<bool>()).prop_map(|(id, is_v2)| Event::Spawn { id, is_v2 }),
        60 => (index(), 0..PARTITIONS + 3).prop_map(|(client, choice)| Event::Step { client, choice }),
        3 => index().prop_map(|client| Event::LoseResponse { client }),
        4 => index().prop_map(|request| Event::Duplicate { request }),
        25 => Just(Event::Append),
        2 => Just(Event::FailAppend),
        25 => Just(Event::Replicate),
        25 => index().prop_map(|marker| Event::Deliver { marker }),
        5 => prop_oneof![8 => 0..300_u64, 1 => Just(10_000)].prop_map(|ms| Event::Advance { ms }),
        2 => index().prop_map(|surviving| Event::FailOver { surviving }),
    ]
}

#[derive(Debug)]
struct Client {
    id: &'static str,
    version: TransactionVersion,
    producer: ProducerIdAndEpoch,
    /// The position among the producers of the id, in the order of their first epochs.
    generation: usize,
    /// The index of the current transaction in the model.
    transaction: Option<usize>,
    /// The operation to repeat until it has a definite result.
    operation: Option<Operation>,
    /// The token of the request in flight, and whether a successor existed when it was sent.
    in_flight: Option<(u64, bool)>,
    is_dead: bool,
}

#[derive(Debug, Default)]
struct Promise {
    commit_requested: bool,
    /// The outcome that the producer was promised, or that a partition has recorded.
    outcome: Option<bool>,
}

struct Model {
    driver: Driver,
    clients: Vec<Client>,
    /// The identity of the first epoch of each producer, by id.
    generations: BTreeMap<&'static str, Vec<ProducerIdAndEpoch>>,
    transactions: Vec<Promise>,
    /// The transaction that each producer id has open in a partition.
    open: BTreeMap<(ProducerId, i32), usize>,
    /// The latest epoch of each producer id that a partition has seen in a marker.
    epochs: BTreeMap<(ProducerId, i32), i16>,
    /// Counts the markers of each partition, as a verification guard does.
    marker_counts: BTreeMap<i32, u64>,
    guards: BTreeMap<u64, BTreeMap<i32, u64>>,
    sent: Vec<(&'static str, ProducerIdAndEpoch, Operation)>,
}

impl Model {
    fn new(first_epoch: i16) -> Self {
        let mut driver = Driver::at_epoch(first_epoch);
        driver.log.push(record::encode(IDS[0], Some(driver.state()), V2));
        driver.fail_over(driver.log.len());
        driver.replicate();
        Self {
            driver,
            clients: Vec::new(),
            generations: BTreeMap::new(),
            transactions: Vec::new(),
            open: BTreeMap::new(),
            epochs: BTreeMap::new(),
            marker_counts: BTreeMap::new(),
            guards: BTreeMap::new(),
            sent: Vec::new(),
        }
    }

    fn apply(&mut self, event: Event) {
        match event {
            Event::Spawn { id, is_v2 } => self.spawn(IDS[id], if is_v2 { V2 } else { V0 }),
            Event::Step { client, choice } => {
                self.living(client).into_iter().for_each(|index| self.step(index, choice))
            }
            Event::LoseResponse { client } => {
                self.living(client).into_iter().for_each(|index| self.lose_response(index))
            }
            Event::Duplicate { request } if !self.sent.is_empty() => {
                let (id, producer, operation) = self.sent[request % self.sent.len()].clone();
                self.driver.send_as(id, producer, operation);
            }
            Event::Append => self.driver.append(),
            Event::FailAppend => self.driver.fail_append(),
            Event::Replicate => self.driver.replicate(),
            Event::Deliver { marker } if !self.driver.markers.is_empty() => {
                self.deliver(marker % self.driver.markers.len())
            }
            Event::Advance { ms } => self.driver.advance(ms),
            Event::FailOver { surviving } => {
                let uncommitted = self.driver.log.len() - self.driver.committed_records;
                self.driver.fail_over(self.driver.committed_records + surviving % (uncommitted + 1));
                self.clients.iter_mut().for_each(|client| client.in_flight = None);
            }
            Event::Duplicate { .. } | Event::Deliver { .. } => {}
        }
    }

    fn spawn(&mut self, id: &'static str, version: TransactionVersion) {
        let operation = Some(INIT);
        self.clients.push(Client {
            id,
            version,
            producer: NEW,
            generation: usize::MAX,
            transaction: None,
            operation,
            in_flight: None,
            is_dead: false,
        });
    }

    fn living(&self, choice: usize) -> Option<usize> {
        let living: Vec<_> = (0..self.clients.len()).filter(|index| !self.clients[*index].is_dead).collect();
        living.get(choice.checked_rem(living.len())?).copied()
    }

    /// The old protocol is safe only if a request cannot outlive its retry, so that only answered ones are lost.
    fn lose_response(&mut self, index: usize) {
        let client = &mut self.clients[index];
        let is_answered =
            client.in_flight.is_some_and(|(token, _)| self.driver.responses.contains_key(&token));
        if is_answered || client.version == V2 && !client.producer.id.is_none() {
            client.in_flight = None;
        }
    }

    fn step(&mut self, index: usize, choice: i32) {
        let client = &mut self.clients[index];
        if let Some((token, was_replaced)) = client.in_flight {
            if let Some(response) = self.driver.responses.remove(&token) {
                client.in_flight = None;
                assert!(!was_replaced || response.is_err(), "{client:?} was not fenced");
                self.receive(index, token, response);
            }
            return;
        }
        let operation = client.operation.get_or_insert_with(|| match choice - PARTITIONS {
            0 | 1 if client.transaction.is_some() => commit(client.version),
            2 if client.transaction.is_some() || client.version == V2 => abort(client.version),
            _ => add(&[choice % PARTITIONS], client.version),
        });
        if let (Some(transaction), Operation::End { is_commit: true, .. }) = (client.transaction, &*operation)
        {
            self.transactions[transaction].commit_requested = true;
        }
        if client.version == V2 && !client.producer.id.is_none() {
            self.sent.push((client.id, client.producer, operation.clone()));
        }
        let generations = self.generations.get(client.id).map_or(0, Vec::len);
        let token = self.driver.send_as(client.id, client.producer, operation.clone());
        self.guards.insert(token, self.marker_counts.clone());
        client.in_flight = Some((token, client.generation < generations.saturating_sub(1)));
    }

    fn receive(&mut self, index: usize, token: u64, response: Response) {
        let client = &mut self.clients[index];
        let producer = match response {
            Ok(Reply::Producer(producer)) => producer,
            Err(ErrorCode::ConcurrentTransactions | ErrorCode::CoordinatorNotAvailable) => return,
            // A producer recovers from a timeout with an epoch bump, and gives up if that fails as well.
            Err(ErrorCode::ProducerFenced | ErrorCode::InvalidProducerIdMapping) => {
                client.is_dead = client.operation.replace(INIT) == Some(INIT);
                return;
            }
            other => panic!("{client:?} received {other:?}"),
        };
        assert!((0..i16::MAX).contains(&producer.epoch.0));
        let previous = std::mem::replace(&mut client.producer, producer);
        match client.operation.take().unwrap() {
            Operation::Init { .. } if previous == NEW => self.initialized(index),
            Operation::Init { .. } => client.transaction = None,
            Operation::Add { partitions, .. } => self.produce(index, token, partitions[0].partition),
            Operation::End { is_commit, .. } => {
                client
                    .transaction
                    .take()
                    .into_iter()
                    .for_each(|transaction| self.conclude(transaction, is_commit));
            }
            Operation::Verify { .. } => unreachable!(),
        }
    }

    /// Responses may be read in another order than they were decided, so a late reader is simply stopped.
    fn initialized(&mut self, index: usize) {
        let client = &mut self.clients[index];
        let generations = self.generations.entry(client.id).or_default();
        assert!(!generations.contains(&client.producer), "two producers share {:?}", client.producer);
        client.is_dead = generations.last().is_some_and(|latest| *latest > client.producer);
        if !client.is_dead {
            client.generation = generations.len();
            generations.push(client.producer);
        }
    }

    /// Writes to a partition as its leader would, or leaves the request to be repeated.
    fn produce(&mut self, index: usize, token: u64, partition: i32) {
        let client = &mut self.clients[index];
        let key = (client.producer.id, partition);
        let is_fenced = self.epochs.get(&key).is_some_and(|epoch| *epoch > client.producer.epoch.0);
        if is_fenced || self.guards[&token].get(&partition) != self.marker_counts.get(&partition) {
            client.operation = Some(add(&[partition], client.version));
            return;
        }
        let transaction = *client.transaction.get_or_insert_with(|| {
            self.transactions.push(Promise::default());
            self.transactions.len() - 1
        });
        let earlier = self.open.insert(key, transaction);
        assert!(earlier.is_none_or(|earlier| earlier == transaction), "two transactions were merged");
    }

    fn deliver(&mut self, index: usize) {
        let marker = &mut self.driver.markers[index].1;
        let Some(TopicPartition { partition, .. }) = marker.partitions.pop() else {
            let (id, _) = self.driver.markers.remove(index);
            self.driver.shard.markers_written(&id, self.driver.at);
            return self.driver.collect();
        };
        let (key, is_commit) = ((marker.producer.id, partition), marker.is_commit);
        let earlier = self.epochs.insert(key, marker.producer.epoch.0);
        assert!(earlier <= Some(marker.producer.epoch.0), "a marker has an outdated epoch");
        *self.marker_counts.entry(partition).or_default() += 1;
        self.open.remove(&key).into_iter().for_each(|transaction| self.conclude(transaction, is_commit));
    }

    fn conclude(&mut self, transaction: usize, is_commit: bool) {
        let promise = &mut self.transactions[transaction];
        assert!(promise.commit_requested || !is_commit, "a transaction committed without a request");
        assert_eq!(*promise.outcome.get_or_insert(is_commit), is_commit, "a transaction has two outcomes");
    }

    fn heal_and_check(&mut self) {
        for _ in 0..8 {
            self.driver.advance(10_000);
            self.driver.append();
            self.driver.replicate();
            while !self.driver.markers.is_empty() {
                self.deliver(0);
            }
        }
        assert!(self.open.is_empty(), "hanging transactions: {:?}", self.open);
        let is_answered = |(token, _)| self.driver.responses.contains_key(&token);
        assert!(self.clients.iter().all(|client| client.in_flight.is_none_or(is_answered)));
        let snapshot = |driver: &Driver| {
            let all = driver.shard.list().unwrap().map(|(id, transaction)| (id.clone(), transaction.clone()));
            (all.collect::<Vec<_>>(), driver.quota.used_bytes(Use::Transactions))
        };
        let in_memory = snapshot(&self.driver);
        assert!(in_memory.0.iter().all(|(_, transaction)| !transaction.state.is_open()));
        self.driver.fail_over(self.driver.log.len());
        assert_eq!(snapshot(&self.driver), in_memory);
    }
}

proptest! {
    #[test]
    fn every_order_of_events_keeps_the_promises(
        first_epoch in prop_oneof![Just(0), 32_760..i16::MAX],
        is_v2: bool,
        events in prop::collection::vec(event(), 0..800),
    ) {
        let mut model = Model::new(first_epoch);
        model.apply(Event::Spawn { id: 0, is_v2 });
        events.into_iter().for_each(|event| model.apply(event));
        model.heal_and_check();
    }
}
