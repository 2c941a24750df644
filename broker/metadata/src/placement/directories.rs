//! Plans moves between the log directories of one broker.

/// A log directory that is online.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Directory {
    /// The size of each replica in bytes.
    pub replicas: Vec<u64>,
    /// The bytes that the directory may still receive.
    pub room_bytes: u64,
}

/// The move of a replica, with indexes into the planner's input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DirectoryMove {
    pub from: usize,
    pub replica: usize,
    pub to: usize,
}

/// Moves replicas until the directories' counts differ by at most one, or no replica fits.
///
/// Each move takes the replica of the median size, so that the bytes tend to even out with the counts.
#[must_use]
pub fn level_directories(directories: &[Directory]) -> Vec<DirectoryMove> {
    let mut counts: Vec<usize> = directories.iter().map(|directory| directory.replicas.len()).collect();
    let mut room: Vec<u64> = directories.iter().map(|directory| directory.room_bytes).collect();
    let mut unmoved: Vec<Vec<usize>> = directories.iter().map(by_size).collect();
    let mut targets: Vec<usize> = (0..directories.len()).collect();
    let mut moves = Vec::new();
    loop {
        let fullest = (0..directories.len()).max_by_key(|&index| counts[index]);
        let emptiest = targets.iter().copied().min_by_key(|&index| counts[index]);
        let Some((from, to)) = fullest.zip(emptiest).filter(|&(from, to)| counts[from] >= counts[to] + 2)
        else {
            return moves;
        };
        let sizes = &directories[from].replicas;
        let fitting = unmoved[from].partition_point(|&replica| sizes[replica] <= room[to]);
        if fitting == 0 {
            targets.retain(|&index| index != to);
            continue;
        }
        let replica = unmoved[from].remove(fitting / 2);
        room[to] -= sizes[replica];
        counts[from] -= 1;
        counts[to] += 1;
        moves.push(DirectoryMove { from, replica, to });
    }
}

fn by_size(directory: &Directory) -> Vec<usize> {
    let mut replicas: Vec<usize> = (0..directory.replicas.len()).collect();
    replicas.sort_by_key(|&replica| directory.replicas[replica]);
    replicas
}
