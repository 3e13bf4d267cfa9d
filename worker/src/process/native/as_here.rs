//! Sandbox process for a native program that gets its author's files on demand. It keeps the view of one run at a time. Each
//! chunk runs in a copy of the process, which has folders of its own, and confines itself.

mod root;
mod visit;

use std::collections::HashMap;
use std::fs::{self, File};
use std::io;
use std::sync::Arc;

use essaim_jobs::decode;
use essaim_os::channel::{FromParent, ToParent, to_parent};
use essaim_os::native::{self as system, Mount, send_file};
use essaim_view::relay::Relayed;
use essaim_view::wire::Setting;

use self::visit::{Access, Visit};
use super::site::Site;
use crate::error::Failure;
use crate::message::{Report, Request};
use crate::meter::Spent;
use crate::process::child::{Message, next_request};
use crate::process::frame;

/// View of a run.
struct View {
    setting: Setting,
    access: Access,
    _mount: Option<Mount>,
}

/// Runs chunks until the node closes the socket.
pub(super) fn run(site: Site, memory_bytes: u64) -> io::Result<()> {
    let own = site.rules.folder.join("own");
    if site.commands.host.support.has_view {
        system::own_mounts()?;
    }
    let node = Arc::new(to_parent()?);
    let mut requests = frame::Reader::new(FromParent::open()?, frame::FRAME_BYTES);
    frame::write(&*node, &Message::Ready)?;
    let mut jobs = HashMap::new();
    let mut view = None;
    let mut is_first = true;
    while let Some(request) = next_request(&mut requests).map_err(io::Error::other)? {
        match request {
            Request::Job { job, spec, .. } => drop(jobs.insert(job, spec)),
            Request::ForgetJob { job } => drop(jobs.remove(&job)),
            Request::View(setting) => {
                drop(view.take());
                let setting: Option<Setting> =
                    decode(&setting, setting.len()).map_err(io::Error::other)?;
                view = setting.map(|setting| View::begin(setting, &site, &node)).transpose()?;
            }
            Request::Run { job, chunks, .. } => {
                let job = jobs.get(&job).ok_or_else(|| io::Error::other("a job is unknown"))?;
                for chunk in &chunks {
                    let Some(View { setting, access, .. }) = &view else {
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
                        access,
                        job,
                        chunk,
                        memory_bytes,
                        is_first,
                    };
                    if !system::in_copy(|| visit.answer().is_ok()) {
                        return Err(io::Error::other("the process for a chunk has ended early"));
                    }
                    is_first = false;
                    system::remove_all(&own)?;
                }
            }
            _ => {}
        }
    }
    Ok(())
}

impl View {
    /// Begins a view, and gives the node the file through which it answers.
    fn begin(setting: Setting, site: &Site, node: &ToParent) -> io::Result<View> {
        let is_mounted = site.commands.host.support.has_view;
        let (access, mount, file): (_, _, File) = if is_mounted {
            let lower = site.rules.folder.join("view");
            fs::create_dir_all(&lower)?;
            let (mount, device) = Mount::new(&lower)?;
            (Access::Mounted(lower), Some(mount), device)
        } else {
            let (ours, theirs) = system::socket_pair()?;
            (Access::Relayed(Arc::new(Relayed::new(ours))), None, theirs)
        };
        send_file(node, &frame::frame(&Message::Viewing { is_mounted })?, &file)?;
        Ok(View { setting, access, _mount: mount })
    }
}
