//! Makes closing a file release its flock(2) lock, as it does in a process that isn't forking.
//!
//! All tests share one process, and many of them call the lock file store directly. If another test
//! forks while such a call has locked a file, the child inherits the lock and keeps it until its exec.
//! A free slot would then appear to be taken, and a crashed holder to be alive.

use std::fs::File;

use nix::libc::{LOCK_UN, SYS_close, c_int, flock, syscall};

use super::Scratch;

/// The linker prefers this function to the C library's. The programs that the tests start are unaffected.
#[allow(unsafe_code, reason = "it replaces a C function")]
// SAFETY: it closes the descriptor as close(2) does, and is async-signal-safe too.
#[unsafe(no_mangle)]
extern "C" fn close(fd: c_int) -> c_int {
    // SAFETY: neither call takes a pointer, and the caller is giving up the descriptor.
    unsafe {
        flock(fd, LOCK_UN);
        syscall(SYS_close, fd) as c_int
    }
}

#[test]
fn closing_a_file_unlocks_it_even_if_its_descriptor_was_copied() {
    let scratch = Scratch::new();
    let is_locked = || File::open(scratch.file("a")).unwrap().try_lock().is_err();
    let file = File::create(scratch.file("a")).unwrap();
    file.lock().unwrap();
    let _inherited = file.try_clone().unwrap();
    assert!(is_locked());

    drop(file);

    assert!(!is_locked());
}
