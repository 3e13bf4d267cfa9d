//! Traffic meter of a simulated node. The number of messages per second must stay bounded, whatever
//! other nodes request.

use std::time::Duration;

/// Amount of traffic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Volume {
    /// Number of messages.
    pub messages: u64,
    /// Total size of the messages.
    pub bytes: u64,
}

/// Number of messages and bytes sent and received by a node in one second.
#[derive(Clone, Copy, Debug, Default)]
pub struct Second {
    pub number: u64,
    /// Number of messages sent, and their total size in bytes.
    pub sent: Volume,
    pub heard: Volume,
}

/// Traffic meter of one simulated node.
#[derive(Clone, Debug, Default)]
pub struct Meter {
    now: Second,
    before: Second,
    /// Largest excess of sent over received messages, and of sent over received bytes, in one
    /// second. Messages that were received in the second before are subtracted, too.
    pub most: Volume,
}

impl Meter {
    pub fn sent(&mut self, now: Duration, bytes: usize) {
        self.roll(now);
        add(&mut self.now.sent, bytes);
    }

    pub fn heard(&mut self, now: Duration, bytes: usize) {
        self.roll(now);
        add(&mut self.now.heard, bytes);
    }

    fn roll(&mut self, now: Duration) {
        let number = now.as_secs();
        if number != self.now.number {
            let sent = self.now.sent;
            let heard = self.now.heard;
            let before = self.before.heard;
            let beyond = |sent: u64, heard: u64| sent.saturating_sub(heard);
            self.most.messages =
                self.most.messages.max(beyond(sent.messages, heard.messages + before.messages));
            self.most.bytes = self.most.bytes.max(beyond(sent.bytes, heard.bytes + before.bytes));
            self.before = if self.now.number + 1 == number { self.now } else { Second::default() };
            self.now = Second { number, ..Second::default() };
        }
    }
}

fn add(sum: &mut Volume, bytes: usize) {
    sum.messages += 1;
    sum.bytes += bytes as u64;
}
