//! Minimum average rate of a blob's transfer. While all places for transfers are taken, a peer that
//! is slower keeps others waiting, so its transfer fails.
//!
//! If places are free, a slow peer harms nobody. The cause may even be this node's own line: an
//! author with 256 kbit/s sends each of sixty inputs at 500 bytes per second.

use std::future::Future;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

use crate::limits;
use crate::tuning::TRANSFERS;

/// Leaky bucket that checks the average rate of one transfer. Only the time that this node waits
/// for the peer counts, but not the time for the disk or for this node's own upload limit.
#[derive(Debug)]
pub struct RateFloor {
    /// Places of which the transfer uses one.
    places: Arc<Semaphore>,
    /// Time that the peer may take for the next bytes. Each transferred byte adds to the time.
    patience: Duration,
}

impl RateFloor {
    pub fn new(places: &Arc<Semaphore>) -> RateFloor {
        RateFloor { places: Arc::clone(places), patience: TRANSFERS.grace }
    }

    /// Fills `bytes` from a peer's stream, and fails if the peer is too slow.
    pub async fn read_exact(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
        bytes: &mut [u8],
    ) -> io::Result<()> {
        let mut at = 0;
        while at < bytes.len() {
            match self.wait_for(stream.read(&mut bytes[at..])).await? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                n => at += n,
            }
        }
        Ok(())
    }

    /// Writes all `bytes` to a peer's stream, and fails if the peer is too slow.
    pub async fn write_all(
        &mut self,
        stream: &mut (impl AsyncWrite + Unpin),
        bytes: &[u8],
    ) -> io::Result<()> {
        let mut at = 0;
        while at < bytes.len() {
            match self.wait_for(stream.write(&bytes[at..])).await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                n => at += n,
            }
        }
        Ok(())
    }

    /// Waits for one read or write. Fails if the peer has used up its patience while no place is
    /// free, or if it stalls.
    async fn wait_for(
        &mut self,
        operation: impl Future<Output = io::Result<usize>>,
    ) -> io::Result<usize> {
        let began = Instant::now();
        let mut operation = pin!(operation);
        let bytes = match timeout(self.patience, &mut operation).await {
            Ok(done) => done?,
            Err(_) if self.places.available_permits() == 0 => {
                return Err(io::ErrorKind::TimedOut.into());
            }
            Err(_) => {
                timeout(TRANSFERS.stall, operation).await.map_err(|_| io::ErrorKind::TimedOut)??
            }
        };
        self.on_progress(bytes, began.elapsed());
        Ok(bytes)
    }

    fn on_progress(&mut self, bytes: usize, took: Duration) {
        let earned = Duration::from_micros(bytes as u64 * 1_000_000 / limits::SLOWEST);
        self.patience = (self.patience.saturating_sub(took) + earned).min(TRANSFERS.patience);
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    const WINDOW: usize = 256 << 10;
    const SECOND: Duration = Duration::from_secs(1);

    /// True if a transfer survives while all places are taken. Each step consists of a number of
    /// bytes and the time that the peer took for them.
    fn survives(steps: impl IntoIterator<Item = (usize, Duration)>) -> bool {
        let mut floor = RateFloor::new(&Arc::new(Semaphore::new(0)));
        steps.into_iter().all(|(bytes, took)| {
            let is_in_time = took <= floor.patience;
            floor.on_progress(bytes, took);
            is_in_time
        })
    }

    #[test]
    fn eight_transfers_on_a_line_of_256_kbit_per_second_survive() {
        // Each transfer has an eighth of 32,000 bytes per second. The receiver sees single packets.
        assert!(survives((0..10_000).map(|_| (1_400, SECOND * 1_400 / 4_000))));
        // The sender sees that half a window is acknowledged at once.
        let half = (WINDOW / 2, SECOND * (WINDOW as u32 / 2) / 4_000);
        assert!(survives([(WINDOW, Duration::ZERO)].into_iter().chain([half; 1_000])));
    }

    #[test]
    fn a_peer_that_drips_is_given_up() {
        // No step takes longer than the stall timeout of other streams.
        let drip = (16 << 10, SECOND * 29);
        assert!(!survives([(WINDOW, Duration::ZERO), drip, drip]));
        assert!(!survives([(1, SECOND * 6); 2]));
        // A fast beginning allows for no long pause.
        assert!(!survives([(64 << 20, Duration::ZERO), (1, TRANSFERS.patience + SECOND)]));
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_transfer_fails_only_while_all_places_are_taken() {
        let places = Arc::new(Semaphore::new(1));
        let outcome_after = async |delay: Duration| {
            let operation = async {
                sleep(delay).await;
                Ok(1)
            };
            RateFloor::new(&places).wait_for(operation).await.map_err(|error| error.kind())
        };
        let longest = TRANSFERS.grace + TRANSFERS.stall;
        assert_eq!(outcome_after(longest - SECOND).await, Ok(1));
        assert_eq!(outcome_after(longest + SECOND).await, Err(io::ErrorKind::TimedOut));
        let _taken = places.acquire().await.unwrap();
        assert_eq!(outcome_after(TRANSFERS.grace - SECOND).await, Ok(1));
        assert_eq!(outcome_after(TRANSFERS.grace + SECOND).await, Err(io::ErrorKind::TimedOut));
        let mut impatient = RateFloor { places: Arc::clone(&places), patience: Duration::ZERO };
        let mut bytes = [0; 3];
        impatient.read_exact(&mut &b"abc"[..], &mut bytes).await.unwrap();
        assert_eq!(&bytes, b"abc", "bytes that have arrived need no patience");
    }
}
