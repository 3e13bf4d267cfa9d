//! Door on the control socket. A program sends the line `{"run": SPEC}`, and reads the job's events
//! as lines of JSON, up to the event `end`. If it closes the connection, the job is cancelled.

use std::io;
use std::path::Path;

use essaim_net::SwarmName;
use essaim_service::Service;
use essaim_service::control::{Connection, send_end, send_line};
use essaim_service::report::{Error, Event};
use serde_json::Value;
use tokio::io::AsyncReadExt;

use super::handle::News;
use super::row::Given;
use super::settings::Settings;
use super::spec::JobSpec;
use super::start::start;
use super::view::JobView;

/// Runs the job that a program has described on the control socket.
///
/// # Errors
/// Returns an error if the program has gone.
pub async fn answer(
    service: Service,
    swarm: SwarmName,
    spec: Value,
    mut client: Connection,
) -> io::Result<()> {
    let end = run(&service, &swarm, spec, &mut client).await;
    send_end(&mut client, end.map(drop)).await
}

async fn run(
    service: &Service,
    swarm: &SwarmName,
    spec: Value,
    client: &mut Connection,
) -> Result<JobView, Error> {
    let wrong = |message: &dyn std::fmt::Display| {
        let hint = r#"give `program`, `out` or `results`, and one of "inputs": [PATH], "range": {"start": 0, "end": 9} and "values": [["a"]], with absolute paths"#;
        Error::new(message, hint).wrong_use()
    };
    let spec: JobSpec = serde_json::from_value(spec).map_err(|error| wrong(&error))?;
    let JobSpec { program, inputs, range, values, data, out, results, .. } = &spec;
    // The node's own folder and streams mean nothing to the client.
    if inputs.is_empty() && range.is_none() && values.is_empty() {
        return Err(wrong(&"the job has no input"));
    } else if out.is_none() && results.is_none() {
        return Err(wrong(&"the output has no place"));
    }
    let paths = inputs.iter().chain(data.iter().map(|(_, path)| path)).chain(out).chain(results);
    let mut paths: Vec<_> = paths.chain([program]).cloned().collect();
    let options = Settings::read()?.choose(spec, Given::default(), swarm)?;
    let files = options.out_files.iter().filter_map(|file| file.destination.as_ref());
    paths.extend(files.map(|path| Path::new(path.as_str()).to_owned()));
    if let Some(path) = paths.iter().find(|path| !path.is_absolute()) {
        return Err(wrong(&format!("`{}` is no absolute path", path.display())));
    }
    let mut run = start(service, options).await?;
    let gone = || Error::new("the client has gone", "keep the connection open until the job ends");
    loop {
        tokio::select! {
            news = run.next() => match news {
                Some(News::Event(Event { name, fields, .. })) => {
                    send(client, name, fields).await.map_err(|_| gone())?;
                }
                Some(News::Output(_)) => {}
                None => return run.end().await,
            },
            _ = client.read_u8() => return Err(gone()),
        }
    }
}

async fn send(client: &mut Connection, name: &str, mut fields: Value) -> io::Result<()> {
    fields["event"] = name.into();
    send_line(client, &fields).await
}
