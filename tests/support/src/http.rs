//! Client of the HTTP API. It writes its requests byte by byte, so that it can send what no library
//! would.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Command;

use crate::{Events, PATIENCE, Process, World, guest, spawn, wait_for};
use serde_json::{Value, json};

/// Command with an HTTP server. It is killed when dropped.
#[derive(Debug)]
pub struct Server {
    pub process: Process,
    pub events: Events,
    /// Address of the server, such as `127.0.0.1:8000`.
    pub host: String,
    pub token: String,
    pub token_file: PathBuf,
}

impl Server {
    /// Starts `essaim serve` with one core in the home of the test's author.
    pub fn new(world: &World) -> Server {
        Server::start(world.author("serve").args(["--cpus", "1"]))
    }

    pub fn start(command: &mut Command) -> Server {
        let (process, events) = spawn(command);
        Server::of(process, events)
    }

    /// Waits for the server of a command that has started.
    pub fn of(process: Process, events: Events) -> Server {
        let page = wait_for(&events, "page");
        let url = page["url"].as_str().unwrap().strip_prefix("http://").unwrap();
        let (host, token) = url.split_once("/#token=").unwrap();
        let token_file = page["token_file"].as_str().unwrap().into();
        Server { process, events, host: host.into(), token: token.into(), token_file }
    }

    pub fn connect(&self) -> TcpStream {
        let stream = TcpStream::connect(&self.host).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream
    }

    pub fn bearer(&self) -> String {
        format!("Authorization: Bearer {}", self.token)
    }

    /// Sends a request such as `GET /`. It names this server, unless `headers` name another one.
    pub fn raw(&self, request: &str, headers: &[&str], body: &[u8]) -> Response {
        let mut head = format!(
            "{request} HTTP/1.1\r\nConnection: close\r\nContent-Length: {}\r\n",
            body.len()
        );
        if !headers.iter().any(|header| header.starts_with("Host:")) {
            head += &format!("Host: {}\r\n", self.host);
        }
        head.extend(headers.iter().map(|header| format!("{header}\r\n")));
        let mut stream = self.connect();
        stream.write_all(&[head.as_bytes(), b"\r\n", body].concat()).unwrap();
        Response::read(stream)
    }

    /// Sends a request with the token. `path` follows `/api/v1`.
    pub fn call(&self, method: &str, path: &str, body: &[u8]) -> Response {
        let headers = [&self.bearer(), "Content-Type: application/json"];
        self.raw(&format!("{method} /api/v1{path}"), &headers, body)
    }

    #[track_caller]
    pub fn get(&self, path: &str) -> Value {
        self.call("GET", path, b"").json(200)
    }

    #[track_caller]
    pub fn post(&self, path: &str) -> Value {
        self.call("POST", path, b"").json(200)
    }

    pub fn upload(&self, name: &str, content: &[u8]) -> Value {
        json!({ "name": name, "hash": self.call("POST", "/files", content).json(201)["hash"] })
    }

    /// Submits a job with one of the programs in `tests/it/guests`.
    pub fn try_submit(&self, program: &str, mut job: Value) -> Response {
        job["program"] =
            self.upload(&format!("{program}.wat"), &std::fs::read(guest(program)).unwrap());
        self.call("POST", "/jobs", job.to_string().as_bytes())
    }

    /// Submits a job, and returns its path, such as `/jobs/1a2b…`.
    #[track_caller]
    pub fn submit(&self, program: &str, job: Value) -> String {
        format!("/jobs/{}", self.try_submit(program, job).json(201)["job"].as_str().unwrap())
    }

    pub fn ended(&self, job: &str) -> Value {
        self.get(&format!("{job}?wait={}", PATIENCE.as_secs() - 1))
    }

    #[track_caller]
    pub fn text(&self, path: &str) -> String {
        let response = self.call("GET", path, b"");
        assert_eq!(response.status, 200, "{path}");
        String::from_utf8(response.body().unwrap()).unwrap()
    }
}

/// Response whose body has not been read yet.
#[derive(Debug)]
pub struct Response {
    pub status: u16,
    /// Headers in lower case, one per line.
    pub headers: String,
    from: BufReader<TcpStream>,
}

impl Response {
    pub fn read(stream: TcpStream) -> Response {
        let mut from = BufReader::new(stream);
        let lines: Vec<_> =
            (&mut from).lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
        let status = lines[0].split(' ').nth(1).unwrap().parse().unwrap();
        Response { status, headers: lines[1..].join("\n").to_lowercase(), from }
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    /// Reads the next piece of a body in the chunked encoding. The last piece is empty. Returns
    /// `None` if the connection was cut.
    pub fn piece(&mut self) -> Option<Vec<u8>> {
        let mut line = String::new();
        self.from.read_line(&mut line).ok()?;
        let len = usize::from_str_radix(line.trim(), 16).ok()?;
        let mut piece = vec![0; len + 2];
        self.from.read_exact(&mut piece).ok()?;
        piece.truncate(len);
        Some(piece)
    }

    /// Reads the rest of the body. Returns `None` if the connection was cut.
    pub fn body(mut self) -> Option<Vec<u8>> {
        let mut body = Vec::new();
        if self.header("transfer-encoding").is_none() {
            return self.from.read_to_end(&mut body).ok().map(|_| body);
        }
        loop {
            match self.piece()? {
                piece if piece.is_empty() => return Some(body),
                piece => body.extend(piece),
            }
        }
    }

    #[track_caller]
    pub fn json(self, status: u16) -> Value {
        let found = self.status;
        let body = String::from_utf8(self.body().unwrap()).unwrap();
        assert_eq!(found, status, "{body}");
        serde_json::from_str(&body).unwrap()
    }
}
