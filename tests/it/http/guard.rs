//! Attacks on the HTTP server by web pages in the user's browser, and by other users of the
//! machine.

use std::io::{Read, Write};
use std::net::TcpStream;

use essaim_test_support::{World, run};
use serde_json::json;

use essaim_test_support::http::{Response, Server};

/// Returns every request of the OpenAPI file, such as `DELETE /api/v1/jobs/abcd`.
fn all_requests(server: &Server) -> Vec<String> {
    let document = server.raw("GET /api/openapi.json", &[], b"").json(200);
    let mut requests = Vec::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        let path = path.replace("{job}", "abcd").replace("{chunk}", "0").replace("{hash}", "0");
        requests.extend(
            methods
                .as_object()
                .unwrap()
                .keys()
                .map(|method| format!("{} {path}", method.to_uppercase())),
        );
    }
    assert!(requests.len() > 20 && requests.iter().any(|request| request.starts_with("DELETE")));
    requests
}

fn cookie(server: &Server) -> String {
    let response = server.call("POST", "/session", b"");
    let (cookie, attributes) = response.header("set-cookie").unwrap().split_once(';').unwrap();
    assert_eq!(attributes, " path=/api/v1; samesite=strict; httponly");
    format!("Cookie: other=1; {cookie}")
}

/// Ray's job API had no token (CVE-2023-48022).
#[test]
fn no_request_works_without_the_right_token() {
    let world = World::new("token");
    let server = Server::new(&world);
    let token = &server.token;
    let wrong = [
        "X-Nothing: 1".to_owned(),
        "Authorization: Bearer ".to_owned(),
        format!("Authorization: Bearer {}", &token[..63]),
        format!("Authorization: Bearer {token}0"),
        format!("Authorization: Basic {token}"),
        format!("Cookie: essaim-{}=", server.host.rsplit(':').next().unwrap()),
    ];
    for request in all_requests(&server) {
        for header in &wrong {
            assert_eq!(server.raw(&request, &[header], b"").status, 401, "{request} with {header}");
        }
    }
    for path in
        ["//api/v1/node", "/x/../api/v1/node", "/%61pi/v1/node", "/API/v1/node", "/../http/token"]
    {
        assert_eq!(server.raw(&format!("GET {path}"), &[], b"").status, 404, "{path}");
    }
}

/// Ray's later guard forgot DELETE (CVE-2026-27482).
#[test]
fn the_cookie_reads_and_changes_nothing() {
    let world = World::new("cookie");
    let server = Server::new(&world);
    let cookie = cookie(&server);
    let as_token = format!("Authorization: Bearer {}", cookie.rsplit('=').next().unwrap());
    for request in all_requests(&server) {
        let status = server.raw(&request, &[&cookie], b"").status;
        assert_eq!(status == 401, !request.starts_with("GET"), "{request}: {status}");
        assert_eq!(server.raw(&request, &[&as_token], b"").status, 401, "{request}");
    }
}

#[test]
fn unknown_methods_are_refused_and_no_other_origin_is_invited() {
    let world = World::new("methods");
    let server = Server::new(&world);
    for method in ["OPTIONS", "PUT", "PATCH", "TRACE", "PURGE", "get"] {
        for path in ["/", "/nothing", "/api/v1/node"] {
            let response = server.raw(
                &format!("{method} {path}"),
                &["Access-Control-Request-Method: POST"],
                b"",
            );
            assert_eq!(response.status, 405, "{method} {path}");
            assert!(!response.headers.contains("access-control"));
        }
    }
}

/// After DNS rebinding, the attacker's page has the server's origin, but its own name
/// (CVE-2026-42559).
#[test]
fn only_the_servers_own_names_are_answered() {
    let world = World::new("hosts");
    let server = Server::start(world.author("serve").args(["--http-host", "tunnel:8000"]));
    let own = &server.host;
    let port = server.host.rsplit(':').next().unwrap();
    let others = [
        format!("evil.example:{port}"),
        format!("localhost.evil.example:{port}"),
        format!("{own}.evil.example"),
        format!("{own}@evil.example"),
        format!("0.0.0.0:{port}"),
        "127.0.0.1".into(),
        "tunnel".into(),
        String::new(),
        format!("{own}\r\nHost: evil.example"),
    ];
    for request in [
        "GET /",
        "GET /app.js",
        "GET /nothing",
        "GET /api/openapi.json",
        "GET /api/v1/node",
        "PUT /",
    ] {
        for host in &others {
            let status =
                server.raw(request, &[&format!("Host: {host}"), &server.bearer()], b"").status;
            assert_eq!(status, 421, "{request} at {host}");
        }
    }
    assert_eq!(server.raw("GET http://evil.example/", &[], b"").status, 421);
    for host in [own, &format!("localhost:{port}"), "tunnel:8000"] {
        assert_eq!(server.raw("GET /", &[&format!("Host: {host}")], b"").status, 200, "{host}");
    }
}

/// A browser adds the cookie to the requests of a page on another port of the same host.
#[test]
fn forms_event_streams_and_web_sockets_of_other_origins_are_refused() {
    let world = World::new("origins");
    let server = Server::new(&world);
    let cookie = cookie(&server);
    let bearer = server.bearer();
    let requests = [
        ("POST /api/v1/node/pause", "Content-Type: application/x-www-form-urlencoded"),
        ("GET /api/v1/events", "Accept: text/event-stream"),
        ("GET /api/v1/events", "Upgrade: websocket\r\nSec-WebSocket-Version: 13"),
        ("GET /api/v1/jobs", "Sec-Fetch-Mode: navigate\r\nSec-Fetch-Dest: document"),
        ("GET /", "Sec-Fetch-Mode: navigate\r\nSec-Fetch-Dest: iframe"),
        ("GET /app.js", "Sec-Fetch-Dest: script"),
    ];
    let longer = format!("Origin: http://{}.evil.example", server.host);
    let foreign = [
        "Origin: http://evil.example",
        "Origin: http://127.0.0.1:1",
        "Origin: null",
        &longer,
        "Sec-Fetch-Site: cross-site",
        "Sec-Fetch-Site: same-site",
    ];
    for (request, kind) in requests {
        for header in foreign {
            let status = server.raw(request, &[kind, header, &cookie, &bearer], b"").status;
            assert_eq!(status, 403, "{request} with {header}");
        }
    }
    assert_eq!(server.get("/node")["paused"], false);
    let link =
        ["Sec-Fetch-Site: cross-site", "Sec-Fetch-Mode: navigate", "Sec-Fetch-Dest: document"];
    assert_eq!(server.raw("GET /", &link, b"").status, 200, "a link in a notebook");
    let own = [&format!("Origin: http://{}", server.host), "Sec-Fetch-Site: same-origin", &bearer];
    assert_eq!(server.raw("POST /api/v1/node/pause", &own, b"").json(200)["paused"], true);
}

#[test]
fn no_browser_runs_what_a_program_prints() {
    let world = World::new("markup");
    let server = Server::new(&world);
    let script = "<script>alert(1)</script>";
    let job = server.submit("echo", json!({ "values": [[script]] }));
    let response = server.call("GET", &format!("{job}/output"), b"");
    assert_eq!(response.header("content-type"), Some("application/octet-stream"));
    assert!(response.header("content-disposition").unwrap().starts_with("attachment"));
    for response in [response, server.raw("GET /", &[], b""), server.raw("GET /nothing", &[], b"")]
    {
        assert_eq!(response.header("x-content-type-options"), Some("nosniff"));
        let policy = response.header("content-security-policy").unwrap();
        assert!(policy.starts_with("default-src 'none'; script-src 'self';"), "{policy}");
        assert!(
            policy.contains("frame-ancestors 'none'") && !policy.contains("unsafe"),
            "{policy}"
        );
    }
}

/// True if the server has closed the connection. Waits for that.
fn is_closed(mut stream: &TcpStream) -> bool {
    match stream.read_to_end(&mut Vec::new()) {
        Ok(_) => true,
        Err(error) => error.kind() == std::io::ErrorKind::ConnectionReset,
    }
}

/// Slowloris.
#[test]
fn a_request_that_never_ends_is_cut_off() {
    let world = World::new("slow");
    let server = Server::new(&world);
    let begin = |request: &str, headers: &str| {
        let mut stream = server.connect();
        write!(stream, "{request} HTTP/1.1\r\nHost: {}\r\n{headers}", server.host).unwrap();
        stream
    };
    let body = format!(
        "{}\r\nContent-Type: application/json\r\nContent-Length: 9\r\n\r\n{{",
        server.bearer()
    );
    let bodies = ["POST /api/v1/files", "POST /api/v1/jobs"].map(|request| begin(request, &body));
    assert!([server.connect(), begin("GET /", "X-Slow: ")].iter().all(is_closed));
    assert_eq!(bodies.map(|stream| Response::read(stream).status), [408, 408]);
}

#[test]
fn strangers_with_many_connections_neither_lock_the_user_out_nor_keep_them() {
    let world = World::new("flood");
    let server = Server::new(&world);
    let mut events = server.call("GET", "/events", b"");
    let strangers: Vec<TcpStream> = (0..600).map(|_| server.connect()).collect();
    assert_eq!(server.post("/node/pause")["paused"], true);
    let is_open = |stream: &&TcpStream| {
        stream.set_nonblocking(true).unwrap();
        stream.peek(&mut [0]).is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock)
    };
    assert!(strangers.iter().filter(is_open).count() < 300);
    while !String::from_utf8(events.piece().unwrap()).unwrap().contains(r#""paused":true"#) {}
}

/// hyper and axum have limits of their own, which are lower by default.
#[test]
fn the_longest_headers_and_the_longest_json_are_read() {
    let world = World::new("longest");
    let server = Server::new(&world);
    let header = format!("X-Long: {}", "x".repeat(63 << 10));
    assert_eq!(server.raw("GET /", &[&header], b"").status, 200);
    let status = |body: &[u8]| {
        let headers = ["Content-Type: application/json", &server.bearer()];
        server.raw("POST /api/v1/jobs", &headers, body).status
    };
    let longest = [&vec![b' '; (16 << 20) - 2][..], b"{}"].concat();
    assert_eq!(status(&longest), status(b"{}"));
}

#[test]
fn huge_headers_and_bodies_are_not_read() {
    let world = World::new("huge");
    let server = Server::new(&world);
    // Returns the number of MiB that the server takes, of 100.
    let taken = |head: String, filler: &str| {
        let mut stream = server.connect();
        let piece = filler.repeat((1 << 20) / filler.len());
        stream.write_all(head.as_bytes()).unwrap();
        (0..100).take_while(|_| stream.write_all(piece.as_bytes()).is_ok()).count()
    };
    let host = format!("HTTP/1.1\r\nHost: {}\r\n", server.host);
    let body = "Content-Type: application/json\r\nContent-Length: 104857600\r\n\r\n";
    assert!(taken(format!("GET / {host}X-Long: "), "x") < 50);
    assert!(taken(format!("GET / {host}"), "X-Many: 1\r\n") < 50);
    assert!(taken("GET /".into(), "x") < 50);
    assert!(taken(format!("POST /api/v1/files {host}{body}"), "x") < 50);
    assert!(taken(format!("POST /api/v1/jobs {host}{}\r\n{body}", server.bearer()), " ") < 50);
    assert_eq!(server.raw("GET /", &[&format!("X-Long: {}", "x".repeat(30_000))], b"").status, 200);
    let mut stream = server.connect();
    write!(
        stream,
        "POST /api/v1/files {host}{}\r\nContent-Length: {}\r\n\r\n",
        server.bearer(),
        1_u64 << 60
    )
    .unwrap();
    assert_eq!(Response::read(stream).status, 413);
}

#[test]
fn the_token_is_new_private_and_gone_with_the_server() {
    let world = World::new("secret");
    let mut server = Server::new(&world);
    assert!(server.host.starts_with("127.0.0.1:"));
    assert_eq!(std::fs::read_to_string(&server.token_file).unwrap(), server.token);
    for file in std::fs::read_dir(server.token_file.parent().unwrap()).unwrap() {
        assert_eq!(essaim_os::private::access_of_others(&file.unwrap().path()).unwrap(), None);
    }
    let open = || run(world.author("open").arg("--print"), b"");
    assert_eq!(
        open().well().values()[0]["url"],
        format!("http://{}/#token={}", server.host, server.token)
    );
    server.process.kill().unwrap();
    server.process.wait().unwrap();
    assert!(open().stdout.is_empty(), "the port may be another user's now");
    let mut later = Server::new(&world);
    assert_eq!(later.raw("GET /api/v1/node", &[&server.bearer()], b"").status, 401);
    assert_eq!(later.post("/node/finish")["leaving"], true);
    assert!(later.process.wait().unwrap().success() && !later.token_file.exists());
}

#[test]
fn a_job_cannot_name_a_file_of_this_machine() {
    let world = World::new("paths");
    let server = Server::new(&world);
    let secret = world.file("secret", "honey\n");
    let path = secret.to_str().unwrap();
    let upload = server.upload("x", b"x");
    let with = |options: &[&str]| json!({ "values": [["1"]], "options": options });
    let jobs = [
        with(&[path]),
        with(&["--", path]),
        with(&["--data", path]),
        with(&["--files-from", path]),
        with(&["--python", path]),
        with(&["-o", path]),
        with(&["--joblog", path]),
        with(&["--in", path]),
        with(&["--basefile", path]),
        json!({ "values": [[path]], "args": ["{}"], "options": ["--transfer"] }),
        json!({ "values": [[path]], "args": ["{}"], "settings": { "trc": ["o"] } }),
        with(&["--results", path]),
        with(&["--out-file", &format!("{path}=/out")]),
        with(&["--collect", &format!("{path}=/tmp")]),
        with(&["--help"]),
        json!({ "values": [["1", "::::", path]] }),
        json!({ "range": path }),
        json!({ "inputs": [{ "name": "x", "hash": path }] }),
        json!({ "inputs": [{ "name": "../../../x", "hash": upload["hash"] }] }),
        json!({ "values": [["a\0b"]] }),
        json!({}),
    ];
    for job in jobs {
        let problem = server.try_submit("echo", job.clone()).json(422);
        assert_ne!(problem["hint"], "", "{job}");
    }
    let program =
        json!({ "program": { "name": essaim_test_support::guest("echo") }, "range": "0..1" });
    assert_eq!(server.call("POST", "/jobs", program.to_string().as_bytes()).status, 422);
    assert_eq!(
        (server.get("/jobs"), std::fs::read(secret).unwrap()),
        (json!([]), b"honey\n".into())
    );
}

#[test]
fn a_log_does_not_contain_the_token() {
    let world = World::new("log");
    let home = world.dir.path().join("home");
    let ran = run(
        world
            .at(&home, "run")
            .arg("--http")
            .arg(essaim_test_support::guest("echo"))
            .args([":::", "1"]),
        b"",
    )
    .well();
    assert!(
        ran.stderr.contains("http://127.0.0.1:") && !ran.stderr.contains("token="),
        "{}",
        ran.stderr
    );
}
