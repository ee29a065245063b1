//! The wait for working memory. Only Linux shows that another thread is asleep.
#![cfg(target_os = "linux")]

use std::path::Path;
use std::sync::mpsc;
use std::{fs, thread};

use harness::poll;

use super::*;

#[test]
fn returned_working_memory_wakes_a_sleeping_waiter() {
    let memory = ResponseMemory::new(0, SMALL_WORK_BYTES);
    let whole_budget = memory.work(SMALL_WORK_BYTES);

    let (sender, receiver) = mpsc::sync_channel(1);
    let waiter = thread::spawn({
        let memory = Arc::clone(&memory);
        move || {
            sender.send(fs::read_link("/proc/thread-self").unwrap()).unwrap();
            drop(memory.work(SMALL_WORK_BYTES));
        }
    });
    let status = Path::new("/proc").join(receiver.recv().unwrap()).join("status");

    // Once the waiter has the queue's lock, it can sleep only on the condition variable.
    poll::until("the waiter is first in the queue", || memory.queue.try_lock().is_err());
    poll::until("the waiter sleeps", || fs::read_to_string(&status).unwrap().contains("sleeping"));

    drop(whole_budget);
    poll::until("the waiter finishes", || waiter.is_finished());
    waiter.join().unwrap();
    assert_eq!(*locked(&memory.working), 0);
}
