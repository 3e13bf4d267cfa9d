//! Progress and picture of one job, as the volunteers of a link see them.
//!
//! Only jobs that the link's record names get here. The inviter's task reads their outputs, and publishes a [`View`] of
//! bounded size. A request of a volunteer only copies a part of that, and reaches neither the node nor the disk.

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use essaim_base::locking::Locking;
use essaim_jobs::{JobId, Manifest, NodeId, printable_line};
use essaim_node::{Givers, Node};
use essaim_service::blocking;
use essaim_store::{Outputs, PeopleFiles};
use serde::Serialize;
use serde_json::{Value, json};

use super::thanks::Picture;
use crate::web::preview::Preview;

/// Maximum width and height of the picture, in pixels.
const SIDE: u64 = 640;
/// Maximum number of the cells into which the chunks of a job are divided.
const CELLS: u32 = 240;
/// Maximum number of the volunteers whose chunks are marked, and of the rectangles of each.
const MARKED: usize = 512;
const RECTANGLES: usize = 640;
/// Time for which volunteers still get a job that has ended. Their pages then keep what they have.
const AFTERGLOW: Duration = Duration::from_mins(1);
/// Time in which an open page asks for the progress, and then for the picture.
const ROUND: Duration = Duration::from_secs(2);
/// Interval at which the picture of a running job is saved for the page of thanks.
const SAVE_EVERY: Duration = Duration::from_secs(10);

/// Finished chunks of one volunteer.
#[derive(Clone, Default, Serialize)]
struct Marks {
    chunks: u32,
    cells: BTreeSet<u32>,
    /// Left edge, top edge, width and height of the chunks' parts of the picture, in its pixels.
    rectangles: BTreeSet<[u64; 4]>,
}

/// State of a job at one moment.
#[derive(Clone)]
pub struct View {
    name: String,
    chunks: u32,
    /// Number of the chunks that have a final result, and of those among them that have failed.
    sealed: u32,
    failed: u32,
    ended: Option<Instant>,
    /// Number of sealed chunks in each cell.
    cells: Vec<u32>,
    marks: HashMap<NodeId, Marks>,
    preview: Preview,
    /// Value of `sealed` at the latest change of each row of the picture; 0 for an empty row.
    rows: Vec<u32>,
}

impl View {
    fn new(job: JobId, manifest: &Manifest) -> View {
        let per_cell = manifest.chunks.div_ceil(CELLS).max(1);
        View {
            name: printable_line(manifest.description.name.as_str()),
            chunks: manifest.chunks,
            sealed: 0,
            failed: 0,
            ended: None,
            cells: vec![0; manifest.chunks.div_ceil(per_cell) as usize],
            marks: HashMap::new(),
            preview: Preview::new(job, SIDE),
            rows: Vec::new(),
        }
    }

    fn per_cell(&self) -> u32 {
        self.chunks.div_ceil(CELLS).max(1)
    }

    /// Adds the chunks that were sealed since the last call. Blocks.
    fn follow(&mut self, outputs: &Outputs) {
        let mut new = Vec::new();
        outputs.for_each_after(self.sealed as usize, |sealed| new.push(sealed.chunk));
        for chunk in new {
            self.sealed += 1;
            let cell = chunk / self.per_cell();
            self.cells[cell as usize] += 1;
            let drawn = self.preview.add(outputs, chunk);
            self.rows.resize(self.preview.size()[1], 0);
            for [_, rows] in &drawn {
                self.rows[rows.start as usize..rows.end as usize].fill(self.sealed);
            }
            if let Some((volunteer, _)) = outputs.runs().tab(chunk) {
                self.mark(volunteer, cell, &drawn);
            }
        }
        self.failed = outputs.given_up().difference(&outputs.divided()).len() as u32;
    }

    fn mark(&mut self, volunteer: NodeId, cell: u32, drawn: &[[Range<u64>; 2]]) {
        if self.marks.len() >= MARKED && !self.marks.contains_key(&volunteer) {
            return;
        }
        let marks = self.marks.entry(volunteer).or_default();
        marks.chunks += 1;
        marks.cells.insert(cell);
        for [x, y] in drawn.iter().take(RECTANGLES - marks.rectangles.len()) {
            marks.rectangles.insert([x.start, y.start, x.end - x.start, y.end - y.start]);
        }
    }

    /// Describes the job for one volunteer, who learns nothing about the others.
    pub fn progress(&self, volunteer: NodeId) -> Value {
        json!({
            "id": self.preview.job.short(),
            "name": self.name,
            "chunks": self.chunks,
            "sealed": self.sealed,
            "failed": self.failed,
            "has_ended": self.ended.is_some(),
            "per_cell": self.per_cell(),
            "cells": self.cells,
            "size": (!self.rows.is_empty()).then(|| self.preview.size()),
            "own": self.marks.get(&volunteer).unwrap_or(&Marks::default()),
        })
    }

    /// Returns the rows of the picture that have changed since `sealed` chunks were final, if `id` names this job.
    /// Each row has its number in two bytes (big-endian), and then its pixels in RGBA.
    pub fn rows_since(&self, id: &str, sealed: u32) -> Option<Vec<u8>> {
        if id != self.preview.job.short() {
            return None;
        }
        let mut bytes = Vec::new();
        for ((number, row), changed) in (0_u16..).zip(self.preview.rows()).zip(&self.rows) {
            if *changed > sealed {
                bytes.extend(number.to_be_bytes());
                bytes.extend(row);
            }
        }
        Some(bytes)
    }
}

/// Latest view, which the inviter's task shares with the server of the link.
#[derive(Default)]
pub struct Window {
    view: Mutex<Option<Arc<View>>>,
    /// Time of the latest request.
    asked: Mutex<Option<Instant>>,
}

impl Window {
    /// Returns the view for a request, unless its job has ended long ago.
    pub fn look(&self) -> Option<Arc<View>> {
        *self.asked.locked() = Some(Instant::now());
        let view = self.view.locked().clone()?;
        view.ended.is_none_or(|ended| ended.elapsed() < AFTERGLOW).then_some(view)
    }

    /// Gives open pages the time to fetch the end of a job, before the server closes.
    pub async fn linger(&self) {
        let is_watched = self.asked.locked().is_some_and(|asked| asked.elapsed() < ROUND);
        let ended = self.view.locked().as_ref().and_then(|view| view.ended);
        if is_watched && let Some(ended) = ended {
            tokio::time::sleep(ROUND.saturating_sub(ended.elapsed())).await;
        }
    }
}

/// Follower of the jobs that are open to one link. It stays with a job until that ends.
pub struct Showcase {
    pub window: Arc<Window>,
    /// Number of the link, and the files for its picture unless the link ends with its node.
    link: u64,
    files: Option<PeopleFiles>,
    running: Option<(View, Arc<Outputs>)>,
    /// Latest job of the link's record at the last update.
    latest: Option<JobId>,
    saved: Instant,
    /// True if the saved picture is that of a complete job. No incomplete one replaces it.
    is_saved_whole: bool,
}

impl Showcase {
    /// Creates the showcase of a link. It shows no job that has ended before.
    pub fn new(link: u64, files: Option<PeopleFiles>, givers: &Givers) -> Showcase {
        let latest = givers.jobs().last().map(|opened| opened.job);
        let saved = Instant::now();
        Showcase {
            window: Arc::default(),
            link,
            files,
            running: None,
            latest,
            saved,
            is_saved_whole: false,
        }
    }

    /// True if no running job is shown.
    pub fn is_free(&self) -> bool {
        self.running.is_none()
    }

    /// Publishes the present state of the job that is shown, or of the next one.
    pub async fn update(&mut self, node: &Node, givers: &Givers) {
        let Some(latest) = givers.jobs().last().map(|opened| opened.job) else { return };
        let open = node.open_jobs(None).await;
        let segments: HashMap<_, _> = open
            .into_iter()
            .filter(|open| !open.segment.outputs.is_closed())
            .map(|open| (open.segment.manifest.id(), open.segment))
            .collect();
        let ended = node.tabs().latest_job().await;
        let is_running = |job: JobId| segments.contains_key(&job);
        blocking(|| {
            let followed = self.running.as_ref().map(|(view, _)| view.preview.job);
            self.advance(givers, is_running);
            if self.running.is_some() {
                return;
            }
            let first = givers.jobs().iter().find(|opened| is_running(opened.job));
            let is_new = self.latest.replace(latest) != Some(latest);
            if let Some(opened) = first {
                let segment = &segments[&opened.job];
                let view = View::new(opened.job, &segment.manifest);
                self.running = Some((view, Arc::clone(&segment.outputs)));
            } else if is_new && followed != Some(latest) {
                // The job has begun and ended between two updates.
                let ended = ended.filter(|segment| segment.manifest.id() == latest);
                self.running = ended.map(|its| (View::new(latest, &its.manifest), its.outputs));
            }
            self.advance(givers, is_running);
        });
    }

    /// Reads the new outputs of the job that is shown. Blocks.
    fn advance(&mut self, givers: &Givers, is_running: impl Fn(JobId) -> bool) {
        let Some((view, outputs)) = &mut self.running else { return };
        let job = view.preview.job;
        view.follow(outputs);
        let has_ended = !is_running(job);
        view.ended = has_ended.then(Instant::now);
        *self.window.view.locked() = Some(Arc::new(view.clone()));
        let is_helped = givers.jobs().iter().any(|opened| opened.job == job && opened.is_helped);
        let is_whole = view.sealed == view.chunks;
        if is_helped
            && (is_whole || !self.is_saved_whole)
            && (has_ended || self.saved.elapsed() >= SAVE_EVERY)
            && let Some(files) = &self.files
            && let Some(picture) = Picture::of(self.link, &view.name, &view.preview)
        {
            self.saved = Instant::now();
            self.is_saved_whole = is_whole;
            if let Err(error) = picture.write(files) {
                tracing::warn!(%error, "the picture for the page of thanks was not saved");
            }
        }
        if has_ended {
            if let Some(Err(error)) = self.files.as_ref().map(|files| view.preview.write(files)) {
                tracing::warn!(%error, "the picture for the projector was not saved");
            }
            // An open file would keep the disk space of a job that is removed.
            self.running = None;
        }
    }
}
