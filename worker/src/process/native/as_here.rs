//! Sandbox process for a native program. It speaks with the node as one for WebAssembly does, and gets one chunk at a time.
//! On the author's machine, programs have the real files. Elsewhere, the process keeps the view of one run at a time, and is
//! confined like the programs that it starts, so they gain nothing by misleading it.

mod backstage;
mod redirections;
mod resident;
mod root;
mod stage;
mod visit;

use std::collections::HashMap;
use std::io;
use std::sync::Arc;

use essaim_jobs::frame;
use essaim_os::channel::{FromParent, to_parent};
use essaim_os::{confine, native as system, stdio};

use self::resident::Resident;
use self::stage::Stage;
use self::visit::Visit;
use super::host::Order;
use super::site::Site;
use super::terms::Standing;
use crate::error::bounded;
use crate::message::Request;
use crate::process::child::{Broken, Message, next_request};

pub(crate) use super::host::CHECK;

/// First command-line argument of a sandbox process that runs a native program.
pub(crate) const RUN: &str = "run-native";

/// Runs chunks until the node closes the socket. Standard output is the file with the [`Order`].
pub(in crate::process) fn run(
    nice: u8,
    memory_bytes: u64,
    standing: Standing,
) -> Result<(), Broken> {
    confine::lower_priority(nice)?;
    let broken = |error: io::Error| Broken {
        unreadable: error.kind() == io::ErrorKind::NotFound,
        message: bounded(error),
    };
    let order = stdio::stdout_file().and_then(|file| Order::read(&file)).map_err(broken)?;
    let site = Site::new(order, standing).map_err(broken)?;
    answer(&site, memory_bytes).map_err(|error| Broken::from(error.to_string()))
}

/// Answers the requests of the node.
fn answer(site: &Site, memory_bytes: u64) -> io::Result<()> {
    let node = Arc::new(to_parent()?);
    let mut requests = frame::Reader::new(FromParent::open()?, frame::FRAME_BYTES);
    let (ours, theirs) = system::socket_pair()?;
    let Some(stage) = Stage::new(site, ours)? else { return Ok(()) };
    frame::write(&*node, &Message::Ready)?;
    let mut connection = Some(theirs);
    let mut jobs = HashMap::new();
    let mut is_first = true;
    let mut resident = Resident::default();
    while let Some(request) = next_request(&mut requests).map_err(io::Error::other)? {
        match request {
            Request::Job { job, spec, .. } => drop(jobs.insert(job, spec)),
            Request::ForgetJob { job } => drop(jobs.remove(&job)),
            Request::Run { job, chunks, .. } => {
                let job = jobs.get(&job).ok_or_else(|| io::Error::other("a job is unknown"))?;
                if let Some(connection) = connection.take() {
                    system::send_file(&node, &frame::frame(&Message::Viewing)?, &connection)?;
                }
                for chunk in &chunks {
                    let visit = Visit {
                        site,
                        node: &node,
                        stage: &stage,
                        job,
                        chunk,
                        memory_bytes,
                        is_first,
                    };
                    // A program that serves has one view, so this process can enter the mount for good.
                    if !stage.is_mounted() || site.commands.native.serves {
                        visit.answer(&mut resident)?;
                    } else if !system::in_copy(|| visit.answer(&mut resident).is_ok()) {
                        return Err(io::Error::other("the process for a chunk has ended early"));
                    }
                    is_first = false;
                }
            }
            _ => {}
        }
    }
    Ok(())
}
