//! Tests that need a running node: its own failures, and the prefetching of inputs.

#![allow(clippy::unwrap_used, reason = "a test may fail")]

use std::time::Duration;

use essaim_jobs::Description;
use essaim_jobs::{BlobRef, ChunkIndex, ChunkInput, Page, encode};
use essaim_worker::{Engine, EngineConfig, Sandbox, Workers};
use tempfile::TempDir;
use tokio::time::timeout;

use super::running::prefetch::{Prefetch, PrefetchConfig};
use super::running::table::InputBudgets;
use super::*;
use crate::sandbox;

/// Maximum time for a node to report a failure. A node that works reports it at once.
const PATIENCE: Duration = Duration::from_secs(60);

/// Returns the configuration of a node on loopback. One core runs chunks on a thread of this
/// process.
fn config(dir: &TempDir, whose: Whose) -> Config {
    let engine = Engine::new(EngineConfig { threads: 1, ..EngineConfig::default() }).unwrap();
    Config {
        home: Home::open(dir.path()).unwrap(),
        name: None,
        swarm: "failure".parse().unwrap(),
        is_offline: false,
        listen: vec!["/ip4/127.0.0.1/tcp/0".parse().unwrap()],
        peers: Vec::new(),
        mdns: false,
        internet: None,
        local_dir: None,
        shared_files: None,
        upload: None,
        disk_bytes: 1 << 20,
        terms: Terms { whose, ..Terms::always(1, 1 << 30) },
        sandbox: Sandbox::Threads(engine, 1),
    }
}

/// Starts a node on loopback that runs its own jobs on one core.
async fn start() -> (TempDir, Node) {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(config(&dir, Whose::Own)).await.unwrap();
    (dir, node)
}

#[tokio::test(flavor = "multi_thread")]
async fn other_peoples_programs_never_run_in_the_process_of_the_node() {
    let dir = tempfile::tempdir().unwrap();
    let refused = Node::start(config(&dir, Whose::Anyones)).await.unwrap_err();
    assert!(matches!(refused, StartError::Uncontained), "{refused}");
    assert!(refused.hint().contains("--sandbox none"));

    // This executable is not its own sandbox: it would start itself for ever.
    let processes =
        |config: &Config| sandbox::of(sandbox::Kind::Process, &config.home, &config.terms).unwrap();
    let config = config(&dir, Whose::Anyones);
    let refused = Node::start(Config { sandbox: processes(&config), ..config }).await.unwrap_err();
    assert!(matches!(refused, StartError::Uncontained), "{refused}");
}

/// Waits for the failure of a node, and checks that its event loop has ended.
async fn assert_fails(mut node: Node, expected: NodeFailure) {
    assert_eq!(timeout(PATIENCE, node.failure()).await.unwrap(), expected);
    assert!(timeout(PATIENCE, &mut node.event_loop).await.unwrap());
    assert!(matches!(node.adopt("00", None).await, Err(SubmitError::Gone)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_ends_when_one_of_its_vital_threads_panics() {
    let (_dir, node) = start().await;
    let guard = node.alarm.watch(NodeFailure::Outputs);
    let thread = std::thread::spawn(move || {
        let _guard = guard;
        panic!("on purpose");
    });
    assert!(thread.join().is_err());
    assert_fails(node, NodeFailure::Outputs).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_ends_when_its_network_task_ends() {
    let (_dir, node) = start().await;
    node.net().clone().shutdown().await;
    assert_fails(node, NodeFailure::Network).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_is_shut_down_has_not_failed() {
    let (_dir, node) = start().await;
    let failure = node.failure();
    node.shutdown().await;
    assert!(timeout(Duration::from_millis(100), failure).await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_inputs_of_dropped_chunks_are_not_fetched_any_further() {
    let (_dir, node) = start().await;
    // No peer has these inputs, and the source waits for one. The chunk after them has no input.
    let inputs = (0..100_u8).map(|number| ChunkInput::Blob(BlobRef::of(&[number]))).collect();
    let page = node.blobs.put(&encode(&Page(inputs)).into()).unwrap();
    let engine = Engine::new(EngineConfig { threads: 1, ..EngineConfig::default() }).unwrap();
    let (lost, mut reports) = tokio::sync::mpsc::channel(1);
    let config = PrefetchConfig {
        checkpoints: None,
        pack: None,
        number: 1,
        manifest: Arc::new(essaim_jobs::Manifest {
            chunks: 101,
            pages: vec![page],
            ..essaim_jobs::Manifest::new(Description::default(), BlobRef::of(b"program"))
        }),
        source: node.source().await,
        host: None,
        views: crate::views::Views::new(Default::default()),
        input_watch: Default::default(),
        budgets: InputBudgets::new(1 << 20),
        pool: Arc::new(Workers::new(Sandbox::Threads(engine, 1), drop).unwrap()),
        lost,
        window: 1,
    };
    let prefetch = Prefetch::start(config, node.alarm.watch(NodeFailure::Outputs));
    let chunks: Vec<ChunkIndex> = (0..=100).map(ChunkIndex).collect();
    assert!(prefetch.push(chunks.clone()));
    assert!(timeout(Duration::from_millis(100), reports.recv()).await.is_err());
    prefetch.drop_chunks(&chunks[..100]);
    assert_eq!(timeout(PATIENCE, reports.recv()).await.unwrap().unwrap().chunk, chunks[100]);
}
