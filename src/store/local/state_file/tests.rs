use super::*;
use crate::model::{Fence, Slot};

fn open_now(path: &Path) -> StateFile {
    StateFile::open(path.to_owned(), Patience::NONE).unwrap()
}

/// Records a successful run with this fencing token. Returns the state that the next reader should see.
fn record_run(mut state_file: StateFile, fence: u64) -> State {
    let slot = Slot {
        fence: Fence(fence),
        token: "t".repeat(32),
        since: StoreTime::from_millis(1),
        ..Slot::default()
    };
    let state = state_file.state_mut();
    state.name = "job".to_owned();
    state.ended = vec![slot.past_run(RunOutcome::Exit(0), slot.since)];
    state.slots.insert(0, slot);

    state_file.write().unwrap();
    State {
        ended: Vec::new(),
        ..state_file.state
    }
}

/// Returns some of the contents that a crash can leave while a file changes from `before` to `after`.
fn interrupted_writes(before: &[u8], after: &[u8]) -> Vec<Vec<u8>> {
    let is_append = after.starts_with(before);

    // Sample a few cut-off points in the last 700 bytes. An interrupted compaction leaves old content
    // after the cut, and an interrupted append may leave zeros.
    let mut contents = Vec::new();
    for written in (0..after.len()).rev().take(700).step_by(111) {
        if !is_append {
            contents.push([&after[..written], &before[written..]].concat());
        } else if written >= before.len() {
            contents.push([&after[..written], &[0; 100]].concat());
        }
    }
    contents
}

#[test]
fn a_write_that_is_cut_off_anywhere_leaves_the_last_state() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("job.tasklock");
    let copy = path.with_extension("copy");
    let mut compactions = 0;
    let mut old_content = Vec::new();
    let mut old_state = State::default();

    for fence in 1..=600 {
        let state_file = open_now(&path);
        assert_eq!(state_file.state, old_state);
        let new_state = record_run(state_file, fence);
        let new_content = fs::read(&path).unwrap();
        assert!(new_content.len() < 66 * 1024);

        for content in interrupted_writes(&old_content, &new_content) {
            fs::write(&copy, content).unwrap();
            assert_eq!(open_now(&copy).state, old_state, "run {fence}");
        }

        if !new_content.starts_with(&old_content) {
            compactions += 1;
        }
        old_content = new_content;
        old_state = new_state;
    }
    assert!(compactions > 3);

    // The last 100 runs survive the compactions, and trailing blank lines don't hide them.
    fs::write(&path, [&old_content[..], b"\n\n"].concat()).unwrap();
    let runs = open_now(&path).history(StoreTime::UNSET).unwrap();
    let fences: Vec<u64> = runs.iter().map(|run| run.fence.0).collect();
    assert_eq!(fences, Vec::from_iter(501..=600));
}

#[test]
fn a_first_write_that_is_cut_off_anywhere_leaves_a_new_lock() {
    let line = br#"{"name":"backup","skips":3}"#;
    for length in 0..line.len() {
        let current = lines::find_current_state(&line[..length], 0).unwrap();
        assert_eq!(current.state, State::default(), "{length} bytes");
    }
    assert!(lines::find_current_state(b"[section]", 0).is_none());
}
