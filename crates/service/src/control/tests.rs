//! Tests of the control socket, with client and server in one process.

use std::io::ErrorKind;

use essaim_jobs::JobId;
use essaim_node::{Cause, Finding};
use essaim_os::socket::Connection;
use serde_json::json;
use tokio::io::AsyncReadExt;

use super::client::ask;
use super::server::CONNECTION_TIMEOUT;
use super::{Call, JobSummary, LendingRequest, RESPONSE_BYTES, Request, Response, SOCKET, listen};

/// Runs `future` to completion on a new Tokio runtime, and then shuts the runtime down. The
/// runtime's tasks end, too, as they do when a process exits.
fn block_on<F: Future>(future: F) -> F::Output {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
}

#[test]
fn the_last_request_is_answered_before_the_node_is_gone() {
    let home = tempfile::tempdir().unwrap();
    let (ready, listens) = std::sync::mpsc::sync_channel(1);
    // The path of the socket is longer than the system allows.
    let dir = &home.path().join("a".repeat(100)).join("b".repeat(100));
    std::fs::create_dir_all(dir).unwrap();
    let finish = Request::Lending(LendingRequest::Finish);
    std::thread::scope(|threads| {
        threads.spawn(move || {
            block_on(async {
                let mut requests = listen(dir).unwrap();
                ready.send(()).unwrap();
                let Call { request, reply } = requests.next().await.unwrap();
                assert_eq!(request, finish);
                reply.send(Response::Cancelled).unwrap();
                requests.close().await;
            });
        });
        listens.recv().unwrap();
        assert_eq!(block_on(ask(dir, finish)).unwrap(), Some(Response::Cancelled));
    });
}

#[test]
fn a_silent_client_does_not_keep_a_node_from_leaving() {
    let home = tempfile::tempdir().unwrap();
    block_on(async {
        let requests = listen(home.path()).unwrap();
        let mut silent = Connection::connect(&home.path().join(SOCKET)).await.unwrap();
        let close = tokio::time::timeout(CONNECTION_TIMEOUT / 2, requests.close());
        close.await.expect("the node waits for a silent client");
        // The connection may not even have been accepted.
        let kind = silent.read_u8().await.unwrap_err().kind();
        assert!(matches!(kind, ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset), "{kind}");
    });
}

#[test]
fn a_list_of_any_length_fits_into_a_response() {
    let text = Some("\"".repeat(1_024));
    let many =
        vec![Finding { words: text.clone(), hint: text, ..Finding::of(Cause::Refuses) }; 1_000];
    let Response::Findings(fitting) = Response::findings(many) else { panic!() };
    let length = serde_json::to_string(&fitting).unwrap().len() as u64;
    assert!((5..1_000).contains(&fitting.len()) && length < RESPONSE_BYTES, "{length} bytes");
}

#[test]
fn a_job_is_named_by_its_hexadecimal_identifier() {
    let summary = JobSummary {
        job: JobId([0xab; 32]),
        name: "primes".into(),
        chunks: 3,
        first_chunk: 0,
        sealed: 2,
        failed: 1,
        created_ms: 7,
        followed: true,
    };
    let json = json!({
        "job": "ab".repeat(32), "name": "primes", "chunks": 3, "first_chunk": 0, "sealed": 2,
        "failed": 1, "created_ms": 7, "followed": true,
    });
    assert_eq!(serde_json::to_value(&summary).unwrap(), json);
    assert_eq!(serde_json::from_value::<JobSummary>(json).unwrap(), summary);
    for bad in ["", "abc", &"é".repeat(32), &"0g".repeat(32)] {
        let request = json!({ "cancel": { "job": bad } });
        assert!(serde_json::from_value::<Request>(request).is_err(), "{bad}");
    }
}
