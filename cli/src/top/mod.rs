//! `essaim top`: shows the nodes and jobs of this user. They are shown continuously on a terminal,
//! and once in a pipe or as JSON.

mod chunk_map;
mod draw;
mod model;
mod text;
mod timeline;
mod view;

use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use essaim_node::{Detail, JobQuery, JobScope};
use essaim_service::Service;
use essaim_service::control;
use futures::future::join_all;
use model::{History, Model, Node, Observation};
use ratatui::crossterm::event::{self, Event};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use view::View;

use super::console::{Console, print};
use super::fail::Fail;
use super::interrupts::Interrupts;
use super::node::NodeOptions;

/// Interval between requests for the state of all nodes.
const OBSERVE_EVERY: Duration = Duration::from_millis(500);
/// Time between the two measurements for computing the printed rates.
const RATE_PERIOD: Duration = Duration::from_secs(1);
/// Maximum time to wait for a node's answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of terminal events waiting to be processed.
const WAITING_EVENTS: usize = 16;

/// Shows the nodes and jobs of this user. On a terminal, they are shown until the user quits,
/// otherwise once.
///
/// # Errors
/// Returns an error if no node of this user runs here, or if the terminal cannot be used.
pub async fn top(console: Console, options: &NodeOptions) -> Result<(), Fail> {
    if io::stdout().is_terminal() && !console.is_json() {
        live(options).await
    } else {
        once(console, options).await
    }
}

/// Prints the state of all nodes once.
async fn once(console: Console, options: &NodeOptions) -> Result<(), Fail> {
    let began = Instant::now();
    let mut history = History::default();
    let first = observe(options).await;
    if first.is_empty() {
        let hint = "`essaim join` lends its cores, `essaim run` submits a job; if one of them runs \
                    with --home DIR, give the same option here";
        return Err(Fail::new("you are not running essaim on this machine", hint));
    }
    let mut model = history.update(began.elapsed(), first);
    sleep(RATE_PERIOD).await;
    let second = observe(options).await;
    if !second.is_empty() {
        model = history.update(began.elapsed(), second);
    }
    let text =
        if console.is_json() { serde_json::json!(model).to_string() } else { text::of(&model) };
    text.lines().try_for_each(print)
}

/// Draws the state of all nodes on the terminal until the user quits.
async fn live(options: &NodeOptions) -> Result<(), Fail> {
    let unusable = |error| {
        let hint =
            "`essaim top | cat` prints the state once, `essaim top --json` prints it as JSON";
        Fail::new(format!("cannot draw on this terminal: {error}"), hint)
    };
    let mut terminal = ratatui::try_init().map_err(unusable)?;
    let mut observations = observations(options.clone());
    let mut events = events();
    let mut interrupts = Interrupts::listen();
    let began = Instant::now();
    let mut history = History::default();
    let mut view = View::new(Model::default());
    let result = loop {
        if let Err(error) = terminal.draw(|frame| draw::draw(frame, &view)) {
            break Err(unusable(error));
        }
        tokio::select! {
            Some(observed) = observations.recv() => {
                view.model = history.update(began.elapsed(), observed);
            }
            event = events.recv() => match event {
                Some(Event::Key(key)) if view.press(key) => break Ok(()),
                // Every other event, such as a resize, needs a redraw.
                Some(_) => {}
                None => break Ok(()),
            },
            _ = interrupts.next() => break Ok(()),
        }
    };
    ratatui::restore();
    result
}

/// Requests the state of all nodes at regular intervals, until the receiver is dropped.
fn observations(options: NodeOptions) -> mpsc::Receiver<Vec<Observation>> {
    let (sender, observations) = mpsc::channel(1);
    tokio::spawn(async move {
        while sender.send(observe(&options).await).await.is_ok() {
            sleep(OBSERVE_EVERY).await;
        }
    });
    observations
}

/// Reads key presses and other terminal events in a separate thread.
fn events() -> mpsc::Receiver<Event> {
    let (sender, events) = mpsc::channel(WAITING_EVENTS);
    // The thread ends with the process, because a blocking read cannot be interrupted.
    std::thread::spawn(move || {
        while event::read().is_ok_and(|event| sender.blocking_send(event).is_ok()) {}
    });
    events
}

/// Requests the state of all nodes of this user. With `--home`, only the node in that folder is
/// asked.
async fn observe(options: &NodeOptions) -> Vec<Observation> {
    // A user without a home folder has no nodes.
    let homes = options.homes().unwrap_or_default();
    join_all(homes.into_iter().map(ask)).await.into_iter().flatten().collect()
}

/// Requests the state of the node whose home folder is `home`. Returns `None` if no node runs
/// there.
async fn ask(home: PathBuf) -> Option<Observation> {
    let query = JobQuery::all(JobScope::Running, Detail::Overview);
    match timeout(ANSWER_TIMEOUT, control::snapshot(&home, query)).await {
        Ok(Ok(None)) => None,
        Ok(Ok(Some(snapshot))) => {
            let steps = control::timeline(&home).await;
            let lends = lends(&home).await;
            Some(Observation::Node(Box::new(Node { home, snapshot, lends, steps })))
        }
        Ok(Err(_)) | Err(_) => Some(Observation::NoAnswer(home)),
    }
}

/// True if the node in `home` works for other people.
async fn lends(home: &Path) -> bool {
    Service::connect(home).await.is_some_and(|service| service.about().lends)
}
