//! Chooses the log directories of new replicas: of those that are not full, the one with the fewest replicas.

use crate::Controller;
use crate::sessions::Sessions;
use ottla_metadata::{DirectoryLoad, Image};
use ottla_types::{BrokerId, DirectoryId};
use std::collections::BTreeMap;

pub(crate) struct DirectoryChooser<'a> {
    image: &'a Image,
    sessions: &'a Sessions,
    /// The loads of the directories that have been chosen, including the replicas that the image lacks so far.
    loads: BTreeMap<(BrokerId, DirectoryId), DirectoryLoad>,
}

impl Controller {
    pub(crate) fn directory_chooser<'a>(&'a self, image: &'a Image) -> DirectoryChooser<'a> {
        DirectoryChooser { image, sessions: &self.sessions, loads: BTreeMap::new() }
    }
}

impl DirectoryChooser<'_> {
    /// `is_staying` is false for a replica that only stands in for a broker that is down.
    ///
    /// The two kinds are spread separately. A broker that stands in for every second partition would otherwise put
    /// all its own replicas into one directory, and have nothing in the other after the repair.
    pub fn choose(&mut self, broker: BrokerId, is_staying: bool) -> DirectoryId {
        let online =
            self.image.broker(broker).into_iter().flat_map(|known| known.directories.iter().copied());
        let session = self.sessions.get(broker);
        let best = online.min_by_key(|&directory| {
            let is_full = session.is_some_and(|session| session.full_directories.contains(&directory));
            let DirectoryLoad { staying, leaving } = self.load(broker, directory);
            if is_staying { (is_full, staying, leaving) } else { (is_full, leaving, staying) }
        });
        let directory = best.unwrap_or(DirectoryId::ZERO);
        let mut load = self.load(broker, directory);
        if is_staying {
            load.staying += 1;
        } else {
            load.leaving += 1;
        }
        self.loads.insert((broker, directory), load);
        directory
    }

    fn load(&self, broker: BrokerId, directory: DirectoryId) -> DirectoryLoad {
        let chosen = self.loads.get(&(broker, directory)).copied();
        chosen.unwrap_or_else(|| self.image.directory_load(broker, directory))
    }
}
