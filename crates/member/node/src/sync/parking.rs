//! Lends an idle consumer to a producer, which then does the consumer's work instead of waking its
//! thread.
//!
//! The consumer's thread [parks](Inbox::park) it in the queue while it waits. A producer may
//! [borrow](Inbox::borrow) it, add items without a wake-up, and [restore](Inbox::restore) it.
//!
//! Invariants: one thread at a time has the consumer; its own thread gets it back as soon as it is
//! restored with work left or a deadline passed; a borrower never waits.

use std::sync::PoisonError;

use env::Clock;

use super::inbox::{Idle, Inbox};

impl<T, C> Inbox<T, C> {
    /// Blocks until the consumer needs a step or the queue is closed. Returns the consumer, and
    /// what it last waited for: borrowers may have stepped it meanwhile.
    pub fn park(&self, consumer: Box<C>, idle: Idle, clock: &dyn Clock) -> (Box<C>, Idle) {
        let mut state = self.lock();
        state.parked = Some((consumer, idle));
        loop {
            state.alarm = state.parked_due();
            let (Some(due), Some((_, Idle { wake_on, .. }))) = (state.alarm, &state.parked) else {
                // The consumer is borrowed. Without an alarm, restoring it wakes this thread.
                state = self.arrived.wait(state).unwrap_or_else(PoisonError::into_inner);
                continue;
            };

            let wake_on = *wake_on;
            let wait = due.since(clock.now());
            if state.closed || state.has(wake_on) || wait.is_zero() {
                state.waiting = None;
                return state.parked.take().expect("it is parked");
            }

            state.waiting = Some(wake_on);
            let waited = self.arrived.wait_timeout(state, wait);
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
    }

    /// Takes the consumer if it is parked and its thread is not about to wake. The caller must
    /// [restore](Self::restore) it, even after a panic.
    pub fn borrow(&self) -> Option<(Box<C>, Idle)> {
        let mut state = self.lock();
        // `waiting` is cleared once the consumer's thread has been notified.
        state.waiting?;
        let borrowed = state.parked.take()?;
        state.waiting = None;
        Some(borrowed)
    }

    /// Parks a borrowed consumer again, and wakes its thread if it needs a step.
    pub fn restore(&self, consumer: Box<C>, idle: Idle) {
        let mut state = self.lock();
        state.parked = Some((consumer, idle));
        state.waiting = Some(idle.wake_on);
        self.wake(state);
    }
}

#[cfg(test)]
mod tests {
    use std::thread::{scope, yield_now};
    use std::time::Duration;

    use env::{Monotonic, RealClock};

    use super::*;
    use crate::sync::WakeOn;

    /// The consumer counts its steps.
    type Counted = Inbox<u8, u32>;

    /// Parks a consumer for a day, and runs `borrower` with it. Returns it once its thread wakes.
    fn lend(wake_on: WakeOn, borrower: impl FnOnce(&Counted, Box<u32>, Idle)) -> u32 {
        let inbox = Counted::new(1, 0);
        let clock = RealClock::new();
        let due = clock.now() + Duration::from_secs(86_400);
        let idle = Idle { wake_on, held_until: None, due };
        scope(|scope| {
            let thread = scope.spawn(|| inbox.park(Box::new(0), idle, &clock));
            let (consumer, idle) = loop {
                match inbox.borrow() {
                    Some(borrowed) => break borrowed,
                    None => yield_now(),
                }
            };
            assert!(inbox.borrow().is_none());
            borrower(&inbox, consumer, idle);
            *thread.join().unwrap().0
        })
    }

    #[test]
    fn items_that_a_borrower_takes_do_not_wake_the_thread() {
        let steps = lend(WakeOn::Anything, |inbox, _, idle| {
            inbox.push(1);
            inbox.drain(&mut Vec::new(), Some(Duration::ZERO));
            inbox.restore(Box::new(1), idle);
            assert!(inbox.lock().parked.is_some());
            inbox.close();
        });
        assert_eq!(steps, 1);
    }

    #[test]
    fn items_that_a_borrower_leaves_wake_the_thread() {
        lend(WakeOn::Anything, |inbox, consumer, idle| {
            inbox.push(1);
            inbox.restore(consumer, idle);
            assert!(inbox.borrow().is_none());
        });
    }

    #[test]
    fn sleeping_thread_without_an_alarm_is_woken_when_the_consumer_is_back() {
        let steps = lend(WakeOn::Anything, |inbox, _, idle| {
            // This has the effect of an alarm that passes during the loan.
            inbox.arrived.notify_one();
            harness::poll::until("the thread sleeps again", || inbox.lock().alarm.is_none());

            inbox.restore(Box::new(1), idle);
            harness::poll::until("the thread sets its alarm", || inbox.lock().alarm.is_some());
            inbox.close();
        });
        assert_eq!(steps, 1);
    }

    #[test]
    fn earlier_deadline_wakes_the_thread() {
        lend(WakeOn::Anything, |inbox, consumer, idle| {
            inbox.restore(consumer, Idle { due: Monotonic::default(), ..idle });
        });
    }

    #[test]
    fn deadline_of_held_items_counts_once_there_is_one() {
        lend(WakeOn::Urgent, |inbox, consumer, idle| {
            inbox.restore(consumer, Idle { held_until: Some(Monotonic::default()), ..idle });
            assert_eq!(inbox.lock().parked_due(), Some(idle.due));
            inbox.try_push(1).unwrap();
        });
    }

    #[test]
    fn close_during_a_loan_wakes_the_thread_when_the_consumer_is_back() {
        let steps = lend(WakeOn::Anything, |inbox, _, idle| {
            inbox.close();
            inbox.restore(Box::new(1), idle);
            assert!(inbox.borrow().is_none());
        });
        assert_eq!(steps, 1);
    }
}
