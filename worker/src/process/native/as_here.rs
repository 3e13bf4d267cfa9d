//! Sandbox process for a native program that runs as on its author's machine. There, it has the real files. Elsewhere, the process
//! keeps the view of one run at a time.

mod root;
mod stage;
mod visit;

use std::collections::HashMap;
use std::io;
use std::sync::Arc;

use essaim_jobs::decode;
use essaim_os::channel::{FromParent, to_parent};
use essaim_os::native as system;
use essaim_view::wire::Setting;

use self::stage::Stage;
use self::visit::Visit;
use super::site::Site;
use crate::error::Failure;
use crate::message::{Report, Request};
use crate::meter::Spent;
use crate::process::child::{Message, next_request};
use crate::process::frame;

/// Runs chunks until the node closes the socket.
pub(super) fn run(site: Site, memory_bytes: u64) -> io::Result<()> {
    let node = Arc::new(to_parent()?);
    let mut requests = frame::Reader::new(FromParent::open()?, frame::FRAME_BYTES);
    let mut stage = Stage::new(&site)?;
    frame::write(&*node, &Message::Ready)?;
    let mut jobs = HashMap::new();
    let mut setting: Option<Setting> = None;
    let mut is_first = true;
    while let Some(request) = next_request(&mut requests).map_err(io::Error::other)? {
        match request {
            Request::Job { job, spec, .. } => drop(jobs.insert(job, spec)),
            Request::ForgetJob { job } => drop(jobs.remove(&job)),
            Request::View(encoded) => {
                setting = decode(&encoded, encoded.len()).map_err(io::Error::other)?;
                stage.begin_view(&site, setting.is_some(), &node)?;
            }
            Request::Run { job, chunks, .. } => {
                let job = jobs.get(&job).ok_or_else(|| io::Error::other("a job is unknown"))?;
                for chunk in &chunks {
                    let Some(setting) = &setting else {
                        // The node knows the reason.
                        let spent = Spent { cpu_micros: 0, wall_micros: 0 };
                        let report = Report::last(chunk.ticket, Err(Failure::NotLoaded), spent);
                        frame::write(&*node, &Message::Reports(vec![report]))?;
                        continue;
                    };
                    let visit = Visit {
                        site: &site,
                        node: &node,
                        setting,
                        stage: &stage,
                        job,
                        chunk,
                        memory_bytes,
                        is_first,
                    };
                    if !stage.is_mounted() {
                        visit.answer()?;
                    } else if system::in_copy(|| visit.answer().is_ok()) {
                        system::remove_all(&site.rules.folder.join("own"))?;
                    } else {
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
