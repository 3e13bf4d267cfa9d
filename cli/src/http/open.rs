//! `essaim open`: opens the page of a running node in the user's browser.

use essaim_node::JobQuery;
use essaim_service::vacating::label_of;
use essaim_service::{Service, control};
use essaim_store::HttpFiles;
use serde_json::json;
use tokio::io::AsyncReadExt;

use crate::args::http::{HttpArgs, Open};
use crate::console::Console;
use crate::fail::Fail;
use crate::node::NodeOptions;

/// Returns the address of the page of the server at `url`. Browsers do not send the part behind
/// `#`.
pub(super) fn page(url: &str, token: &str) -> String {
    format!("{url}/#token={token}")
}

/// Returns a web page that leads to `page`. The browser is started with this file, because all
/// users of a machine can read the arguments of a process.
pub(super) fn redirect(page: &str) -> String {
    format!(
        "<!doctype html><meta charset=utf-8><title>essaim</title>\
         <meta http-equiv=refresh content=\"0;url={page}\"><a href=\"{page}\">essaim</a>\n"
    )
}

/// Prints the addresses of the pages of this user's nodes, and opens the pages in a browser.
///
/// # Errors
/// Returns an error if no node serves a page, or if no browser can be started.
pub async fn open(console: Console, options: &NodeOptions, open: &Open) -> Result<(), Fail> {
    let mut found = Vec::new();
    for home in options.homes()? {
        let files = HttpFiles::of(&home);
        // The port of a node that was killed may be another user's by now.
        if let Some((url, token)) = files.published()
            && matches!(control::snapshot(&home, JobQuery::default()).await, Ok(Some(_)))
        {
            let page = page(&url, &token);
            console.print(json!({ "url": page, "home": home.to_string_lossy() }), page)?;
            found.push(files.redirect_file());
        }
    }
    // The node of `essaim exec` serves a page while somebody wants it.
    let mut visit = None;
    if found.is_empty() {
        for home in options.homes()? {
            if let Some(service) =
                Service::connect(&home).await.filter(|service| label_of(service.about()).is_some())
            {
                visit = Some((super::visit(&service, &HttpArgs::default()).await?.1, home));
                break;
            }
        }
    }
    if let Some((mut visit, home)) = visit {
        let options = NodeOptions { home: Some(home), ..options.clone() };
        Box::pin(self::open(console, &options, open)).await?;
        console.report(
            "essaim: the page of your steps stays until you press Ctrl-C, or the essaim that runs them ends",
            "visiting",
            json!({}),
        );
        // The connection ends with the node.
        let _ = visit.read_u8().await;
        return Ok(());
    } else if found.is_empty() {
        let hint = "start `essaim serve`, or add --http to `essaim join` or `essaim run`; if that \
                    command has --home DIR, give the same option here";
        return Err(Fail::new("no running essaim serves a page", hint));
    }
    if open.print {
        return Ok(());
    }
    found.iter().try_for_each(opener::open_browser).map_err(|error| {
        Fail::of(&error, "copy the address above into a browser")
            .in_context("cannot start a browser")
    })
}
