//! Fatal failures of a node: an essential task or thread has ended unexpectedly.
//!
//! Such a node still answers some questions, but does nothing useful any more. Each vital task
//! holds a [`Watch`] and reports to the node's [`Alarm`]; [`Node::failure`](super::Node::failure)
//! waits for the first report.

use tokio::sync::watch;

/// Essential part of a node that has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NodeFailure {
    /// The event loop panicked.
    #[error("essaim's event loop failed")]
    EventLoop,
    /// The task that drives the network ended.
    #[error("essaim's part that drives the network ended")]
    Network,
    /// The thread that watches the machine's load and power ended.
    #[error("the thread that decides how many cores are lent failed")]
    Governor,
    /// The worker pool stopped sending reports.
    #[error("essaim's sandbox reports no more results")]
    Reports,
    /// The thread that writes a job's outputs to disk panicked.
    #[error("the thread that stores a job's outputs failed")]
    Outputs,
    /// The task that prefetches a job's inputs panicked.
    #[error("essaim's part that fetches a job's inputs failed")]
    Prefetch,
    /// A background task of the event loop panicked.
    #[error("a part of essaim that runs in the background failed")]
    Background,
}

impl NodeFailure {
    /// Returns advice on how to solve the problem.
    #[must_use]
    pub fn hint(&self) -> &'static str {
        "this is a fault in essaim: please report it with the lines above; no job is lost: start the \
         command again, and `essaim jobs` lists what can be attached"
    }
}

/// Alarm that records the first fatal failure of a node.
#[derive(Clone, Debug, Default)]
pub struct Alarm(watch::Sender<Option<NodeFailure>>);

impl Alarm {
    /// Reports a fatal failure of the node. Only the first one counts.
    pub fn raise(&self, failure: NodeFailure) {
        self.0.send_if_modified(|first| {
            let is_first = first.is_none();
            first.get_or_insert(failure);
            is_first
        });
    }

    /// Waits for the first fatal failure of the node.
    pub async fn raised(&self) -> NodeFailure {
        let mut reports = self.0.subscribe();
        let failure = reports.wait_for(Option::is_some).await.ok().and_then(|first| *first);
        match failure {
            Some(failure) => failure,
            // The sender is `self`, so the channel stays open.
            None => std::future::pending().await,
        }
    }

    /// Returns a guard that raises the alarm if its task or thread panics.
    #[must_use]
    pub fn watch(&self, failure: NodeFailure) -> Watch {
        Watch { alarm: self.clone(), failure }
    }
}

/// Guard that raises the alarm if its task or thread panics. The panic drops the guard.
#[derive(Debug)]
pub struct Watch {
    alarm: Alarm,
    failure: NodeFailure,
}

impl Drop for Watch {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.alarm.raise(self.failure);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_panic_in_a_thread_or_in_a_task_raises_the_alarm() {
        let alarm = Alarm::default();
        let watch = alarm.watch(NodeFailure::Outputs);
        assert!(
            std::thread::spawn(move || {
                let _watch = watch;
                panic!("on purpose");
            })
            .join()
            .is_err()
        );
        assert_eq!(alarm.raised().await, NodeFailure::Outputs);

        let alarm = Alarm::default();
        let watch = alarm.watch(NodeFailure::Background);
        let task = tokio::spawn(async move {
            let _watch = watch;
            tokio::task::yield_now().await;
            panic!("on purpose");
        });
        assert!(task.await.is_err());
        assert_eq!(alarm.raised().await, NodeFailure::Background);
    }

    #[tokio::test]
    async fn a_task_that_ends_or_is_aborted_raises_nothing_and_only_the_first_failure_counts() {
        let alarm = Alarm::default();
        let watch = alarm.watch(NodeFailure::Prefetch);
        tokio::spawn(async move { drop(watch) }).await.unwrap();
        let watch = alarm.watch(NodeFailure::Prefetch);
        let task = tokio::spawn(async move {
            let _watch = watch;
            std::future::pending::<()>().await;
        });
        tokio::task::yield_now().await;
        task.abort();
        assert!(task.await.is_err());
        assert_eq!(*alarm.0.borrow(), None);
        alarm.raise(NodeFailure::Network);
        alarm.raise(NodeFailure::EventLoop);
        assert_eq!(alarm.raised().await, NodeFailure::Network);
    }
}
