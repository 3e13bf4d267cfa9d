//! Tests of the control socket, with client and server in one process.

use std::sync::mpsc::sync_channel;

use serde_json::json;

use super::server::CONNECTION_TIMEOUT;
use super::*;

/// Runs `future` to completion on a new Tokio runtime, and then shuts the runtime down. The
/// runtime's tasks end, too, as they do when a process exits.
fn block_on<F: Future>(future: F) -> F::Output {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
}

#[test]
fn the_last_request_is_answered_before_the_node_is_gone() {
    let home = tempfile::tempdir().unwrap();
    let (ready, listens) = sync_channel(1);
    // The path of the socket is longer than the system allows.
    let dir = &home.path().join("a".repeat(100)).join("b".repeat(100));
    std::fs::create_dir_all(dir).unwrap();
    std::thread::scope(|threads| {
        threads.spawn(move || {
            block_on(async {
                let (asked, mut lines) = tokio::sync::mpsc::channel(1);
                let server = Server::start(dir, move |line, mut client| {
                    let asked = asked.clone();
                    async move {
                        asked.send(line).await.unwrap();
                        // The server begins to close meanwhile.
                        asked.closed().await;
                        send_line(&mut client, &Stopped::NotApplicable).await
                    }
                });
                ready.send(()).unwrap();
                assert_eq!(lines.recv().await.unwrap(), "{\"lending\":\"finish\"}\n");
                drop(lines);
                server.unwrap().close().await;
            });
        });
        listens.recv().unwrap();
        assert_eq!(block_on(stop(dir)).unwrap(), None);
    });
}

#[test]
fn a_silent_client_does_not_keep_a_node_from_leaving() {
    let home = tempfile::tempdir().unwrap();
    block_on(async {
        let server = Server::start(home.path(), |_, _| async { Ok(()) }).unwrap();
        let path = home.path().join(SOCKET);
        let mut silent = essaim_os::socket::Connection::connect(&path).await.unwrap();
        let close = tokio::time::timeout(CONNECTION_TIMEOUT / 2, server.close());
        close.await.expect("the node waits for a silent client");
        // The connection may not even have been accepted.
        let kind = silent.read_u8().await.unwrap_err().kind();
        assert!(matches!(kind, ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset), "{kind}");
    });
}

#[test]
fn only_the_protocol_number_decides_and_a_leaving_node_is_no_other_version() {
    let refused = |answer: Option<Value>| {
        let home = tempfile::tempdir().unwrap();
        block_on(async {
            let _server = Server::start(home.path(), move |_, mut client| {
                let answer = answer.clone();
                async move {
                    let Some(answer) = answer else { return Ok(()) };
                    send_line(&mut client, &answer).await
                }
            });
            greet(home.path()).await.map(drop).map_err(|error| refusal(&error))
        })
    };
    let hello = |protocol| Some(json!({ "hello": { "release": "7.0.0", "protocol": protocol } }));
    assert!(refused(hello(PROTOCOL)).is_ok());
    let error = refused(hello(PROTOCOL + 1)).unwrap_err().unwrap().to_string();
    assert!(error.contains(&format!("essaim 7.0.0 (protocol {})", PROTOCOL + 1)), "{error}");
    assert!(error.contains(&Version::ours().to_string()), "{error}");
    assert!(refused(None).unwrap_err().is_none());
}
