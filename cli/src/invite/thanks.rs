//! Page of thanks: one file without scripts, which says who has given how much, and for which jobs.
//! It has nothing of the link's secret.

use std::io;
use std::time::Duration;

use essaim_node::{Giver, Givers};
use essaim_store::PeopleFiles;
use maud::{DOCTYPE, Html, html};
use serde::{Deserialize, Serialize};

use super::link::Link;
use crate::format::{count, running_time};
use crate::web::preview::Preview;

/// Name of the file with the [`Picture`].
const FILE: &str = "picture";
/// Colour of the pixels that no chunk has drawn.
const GREY: [u8; 3] = [0xdd; 3];
const STYLE: &str = "main { max-width: 760px; margin: 0 auto; padding: 32px 16px } \
    .tiles { margin: 22px 0 14px; grid-template-columns: repeat(auto-fit, minmax(150px, 1fr)) } .tiles b { font-size: min(24px, 4.8vw) } \
    figure { margin: 20px 0 0 } img { display: block; width: 100%; margin-bottom: 4px; border-radius: 12px } \
    .jobs { margin: 0; padding: 0; list-style: none; color: var(--soft) } .jobs b { color: var(--ink) } \
    h1, p, li, figcaption, tbody th { white-space: normal; overflow-wrap: anywhere; overflow: hidden } tbody th small { display: inline } \
    .card { margin-bottom: 14px; padding: 6px }";

/// Picture of the latest job that has one, and that the volunteers of a link have worked on.
#[derive(Default, Serialize, Deserialize)]
pub struct Picture {
    /// Number of the link.
    link: u64,
    /// Name of the job.
    name: String,
    /// File in the format BMP, in Base64.
    bitmap: String,
}

impl Picture {
    /// Converts a preview, unless that is empty.
    pub fn of(link: u64, name: &str, preview: &Preview) -> Option<Picture> {
        let has_pixels = !preview.bytes.is_empty();
        has_pixels.then(|| Picture {
            link,
            name: name.to_owned(),
            bitmap: data_encoding::BASE64.encode(&bitmap(preview)),
        })
    }

    /// Reads the picture of the link with the number `link`. The page does without a damaged one.
    pub fn read(files: &PeopleFiles, link: u64) -> Option<Picture> {
        let picture: Picture = files.read(FILE).ok()?;
        (picture.link == link && !picture.bitmap.is_empty()).then_some(picture)
    }

    /// Replaces the picture on the disk. Blocks.
    pub fn write(&self, files: &PeopleFiles) -> io::Result<()> {
        files.write(FILE, self)
    }
}

/// Encodes a preview as a BMP file with a `BITMAPINFOHEADER` and 24 bits per pixel.
fn bitmap(preview: &Preview) -> Vec<u8> {
    const HEADER_BYTES: u32 = 54;
    let [width, height] = preview.size().map(|side| side as u32);
    let mut pixels = Vec::new();
    for row in preview.rows().rev() {
        for &[red, green, blue, alpha] in row.as_chunks::<4>().0 {
            pixels.extend(if alpha == 0 { GREY } else { [blue, green, red] });
        }
        pixels.resize(pixels.len().next_multiple_of(4), 0);
    }
    let file = [HEADER_BYTES + pixels.len() as u32, 0, HEADER_BYTES];
    let planes_and_depth = 1 | (24 << 16);
    let info = [40, width, height, planes_and_depth, 0, 0, 0, 0, 0, 0];
    let header = file.into_iter().chain(info).flat_map(u32::to_le_bytes);
    b"BM".iter().copied().chain(header).chain(pixels).collect()
}

/// Lists the jobs that volunteers have worked on, with their dates. Jobs of the same name and day stand once.
fn jobs(record: &Givers) -> Html {
    let mut all = Vec::new();
    for opened in record.jobs().iter().filter(|opened| opened.is_helped) {
        let entry = (&opened.name, essaim_bench::html::local_day(opened.created_ms));
        if !all.contains(&entry) {
            all.push(entry);
        }
    }
    html! {
        @if !all.is_empty() {
            ul.jobs aria-label="Jobs" { @for (name, day) in all { li { b { "“" bdi { (name) } "”" } ", " (day) } } }
        }
    }
}

/// Returns the page for the volunteers of a link, unless none has helped. `givers` are those of the `record`, as
/// others may see them.
pub fn page(
    link: &Link,
    givers: &[Giver],
    record: &Givers,
    picture: Option<&Picture>,
) -> Option<String> {
    let all: Vec<_> = givers.iter().filter(|giver| giver.chunks > 0).collect();
    let (named, others): (Vec<&Giver>, Vec<&Giver>) = all.iter().partition(|giver| giver.is_named);
    let chunks = |some: &[&Giver]| count(some.iter().map(|giver| giver.chunks).sum(), "chunk");
    let time = |some: &[&Giver]| {
        running_time(
            Duration::try_from_secs_f64(some.iter().map(|giver| giver.cpu_seconds).sum())
                .unwrap_or_default(),
        )
    };
    let cells = |some: &[&Giver]| html! { td { (time(some)) } td { (chunks(some)) } };
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { "Thank you" }
                style { (Html::from_already_escaped([essaim_bench::html::THEME, STYLE].concat())) }
            }
            body { main {
                h1 { "Thank you for helping " bdi { (link.name) } }
                p { bdi { (link.about) } }
                (jobs(record))
                @if let Some(Picture { name, bitmap, .. }) = picture {
                    figure {
                        img src={ "data:image/bmp;base64," (bitmap) } alt="Picture of the result";
                        figcaption { small { "The picture of “" bdi { (name) } "”" } }
                    }
                }
                div.tiles {
                    div { b { (count(all.len() as u64, "volunteer")) } span { "took part" } }
                    div { b { (time(&all)) } span { "of computing" } }
                    div { b { (chunks(&all)) } span { "accepted" } }
                }
                div.card { table {
                    thead { tr { @for heading in ["Volunteer", "Computing", "Accepted"] { th scope="col" { (heading) } } } }
                    tbody {
                        @for giver in named {
                            tr { th scope="row" { small { "#" (giver.number) } " " bdi { (giver.name) } } (cells(&[giver])) }
                        }
                        @if !others.is_empty() {
                            tr { th scope="row" { i { (count(others.len() as u64, "volunteer")) " who did not ask to be named" } } (cells(&others)) }
                        }
                    }
                } }
                small { "The accepted results of all these jobs count, each with the time that the asking machine needs for it. Made with essaim." }
            } }
        }
    };
    (!all.is_empty()).then(|| page.into_string())
}
