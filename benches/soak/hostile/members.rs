//! Hostile members of honest jobs.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use essaim_base::blob::Blob;
use essaim_jobs::BlobRef;
use essaim_net::{self as net, SLOWEST};
use tokio::time::timeout;

use super::{Count, Field, KEY_LIFE};
use crate::stranger::{Answer, Stranger};

/// Time between two bursts of messages to an author.
const GAP: Duration = Duration::from_millis(500);
/// Length of an output that is sent at the minimum rate, in bytes.
const OUTPUT_BYTES: usize = 512 << 10;

/// Sends wrong outputs to the authors. Those of different keys differ: strangers that agree would
/// have about one in 10,000 believed, and the soak permits none.
pub async fn lie(field: &Field, count: Count) {
    loop {
        let word = rand::random::<u64>().to_string();
        attack(field.config(), Answer::Lies(word), &count).await;
    }
}

/// Reports large outputs to the authors, and then sends the outputs at the minimum rate.
pub async fn drip(field: &Field, count: Count) {
    loop {
        let mut config = field.config();
        let output: Bytes = config.seed.repeat(OUTPUT_BYTES / config.seed.len()).into();
        let name = BlobRef::of(&output);
        config.serve = Arc::new(move |_| Some(Blob::Memory(output.clone())));
        config.upload = Some(SLOWEST);
        attack(config, Answer::Blob(name), &count).await;
    }
}

/// Accepts chunks and never runs them.
pub async fn hold(field: &Field, count: Count) {
    loop {
        attack(field.config(), Answer::Silence, &count).await;
    }
}

/// Takes part in all honest jobs during the lifetime of one key.
async fn attack(config: net::Config, answer: Answer, count: &Count) {
    let stranger = Stranger::join(config, answer, Arc::clone(count)).await;
    // The next key takes over.
    let _ = timeout(KEY_LIFE, stranger.attack(GAP)).await;
}
