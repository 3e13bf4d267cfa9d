//! Consent of a command's node to native programs, and the messages about it.

use std::path::PathBuf;

use essaim_jobs::Diagnostic;
use essaim_jobs::native::Native;
use essaim_node::Node;
use essaim_os::native::Support;
use essaim_worker::Author;
use essaim_worker::native::{Allowance, remedy_for_namespaces};
use serde_json::json;

use crate::console::Console;
use crate::fail::Fail;
use crate::format::count;

/// Ways to get further machines for native programs.
const PAIR: &str = "`essaim pair` makes a private swarm, and -S uses machines by ssh";

/// Returns the error for a node that would allow native programs in a public swarm.
pub fn public_swarm() -> Fail {
    let hint = "create one with `essaim pair` or `essaim swarm new`, or leave out --native";
    Fail::new("native programs run only in a private swarm", hint).wrong_use()
}

/// Returns the options of `essaim join` that allow native programs, with these rights.
pub fn words(allowance: Option<&Allowance>) -> Vec<String> {
    let Some(Allowance { read, write, has_network, is_unconfined, gpus }) = allowance else {
        return Vec::new();
    };
    let paths = [("allow-read", read), ("allow-write", write)];
    let paths = paths
        .into_iter()
        .flat_map(|(name, all)| all.iter().map(move |path| format!("--{name}={}", path.display())));
    let switches = ["--native"].into_iter().chain(has_network.then_some("--allow-network"));
    let switches = switches.chain(is_unconfined.then_some("--allow-all"));
    let switches = switches.chain(gpus.as_ref().map(|_| "--gpus")).map(str::to_owned);
    switches.chain(gpus.iter().flatten().map(|gpu| format!("--gpus={gpu}"))).chain(paths).collect()
}

/// Warns of rights that no program gets. A machine `works` if it, or a host that it starts, offers cores.
pub fn check_rights(console: Console, allowance: &Allowance, is_native: bool, works: bool) {
    if is_native && works {
        return;
    }
    let given = words(Some(allowance));
    let Some(option) = given.get(1) else { return };
    let hint = match is_native {
        true => "each machine decides for itself: give the option to `essaim join --native` there",
        false => "add --native",
    };
    let message = format!("{option} has no effect, because no native program runs here");
    console.warn(&Diagnostic::new(message, hint), "unused-right");
}

/// Says what the holders of the swarm's key can do on this machine, and which protection it lacks.
pub fn report_consent(console: Console, node: &Node) {
    let Some(host) = node.native() else { return };
    if node.terms().cpus == 0 {
        return;
    }
    let support @ Support { has_namespaces, has_deputy, landlock } = match host.protection() {
        Ok(protection) => protection,
        Err(Diagnostic { message, hint }) => {
            let message = format!("this machine stands by in native jobs: {message}");
            return console.warn(&Diagnostic::new(message, hint), "no-native");
        }
    };
    if !host.terms.lends {
        return;
    }
    let Ok(Allowance { read, write, has_network, is_unconfined, gpus }) =
        &host.terms.allowance.resolved()
    else {
        return;
    };
    let and = |paths: &[PathBuf]| -> String {
        paths.iter().map(|path| format!(" and {}", path.display())).collect()
    };
    let rights = format!(
        "reads the system's folders{}, writes its own folder{}, and {} the network",
        and(read),
        and(write),
        if *has_network { "uses" } else { "cannot use" }
    );
    let rights = match is_unconfined {
        true => {
            "uses the network; if the kernel cannot confine it, it can do all that its user can, such as \
             reading and changing all files and keys"
        }
        false => &rights,
    };
    let message = format!(
        "essaim: everybody with this swarm's key can now run any program here, which {rights}"
    );
    let fields = json!({
        "tags": host.terms.tags,
        "namespaces": has_namespaces,
        "network": *has_network || *is_unconfined,
        "confined": !is_unconfined,
    });
    console.report(message, "native", fields);
    if gpus.is_some() {
        let ids: Vec<_> = host.gpus().iter().map(|gpu| gpu.id.clone()).collect();
        let obstacles = host.gpu_obstacles();
        let mut message = format!("essaim: offers {}", count(ids.len() as u64, "GPU"));
        for Diagnostic { message: reason, hint } in obstacles {
            message += &format!("\n  {reason}\n  hint: {}", hint.replace(" there", " here"));
        }
        if ids.is_empty() && obstacles.is_empty() {
            message += "\n  hint: check them with `nvidia-smi` or `rocm-smi`";
        }
        console.report(message, "gpus", json!({ "gpus": ids, "obstacles": obstacles }));
    }
    if let Some(Diagnostic { message, hint }) = host.lack_of_view() {
        let message = format!("this machine stands by in native jobs: {message}");
        console.warn(&Diagnostic::new(message, hint.replace(" there", " here")), "no-view");
    }
    if *is_unconfined {
        return;
    } else if !has_deputy {
        let attributes = if has_namespaces { "" } else { ", no semaphores and no `chmod`" };
        let moves = if landlock < 2 { ", and cannot move files between folders" } else { "" };
        let message = format!(
            "this kernel or container lets essaim answer no system calls: native programs have no \
             local sockets{attributes}{moves}"
        );
        console.warn(
            &Diagnostic::new(message, "--allow-all allows them everything"),
            "narrow-sandbox",
        );
    }
    if !has_namespaces {
        let signals =
            if support.guards_signals() { "" } else { ", and can end those of their user" };
        let message = format!(
            "this system allows no namespaces: native programs see the list of all processes{signals}"
        );
        console.warn(
            &Diagnostic::new(
                message,
                format!("{}; docs/sandbox.md has the details", remedy_for_namespaces()),
            ),
            "weak-sandbox",
        );
    }
}

/// Checks a native job that stays on this machine, because there is no private swarm.
///
/// # Errors
/// Returns an error if this machine cannot run the job, either.
pub fn check_alone(
    node: &Node,
    native: &Native,
    variables: &[(String, String)],
    gpus: u16,
) -> Result<(), Fail> {
    let refusal = match (node.native(), node.terms().cpus) {
        (Some(host), cpus @ 1..) => host.refusal(native, Author::Own, variables, gpus, cpus),
        _ => Some(Diagnostic::new("it offers no cores", "leave out --cpus 0")),
    };
    let Some(Diagnostic { message, hint }) = refusal else { return Ok(()) };
    let message = format!("only this machine could run the native program, but {message}");
    Err(Fail::new(message, format!("{}; {PAIR}", hint.replace(" there", " here"))))
}

/// Tells the user that a native job stays on this machine, because there is no private swarm.
pub fn report_alone(console: Console) {
    let message = format!(
        "essaim: a native program needs machines of your own, so it runs only here; {PAIR}"
    );
    console.report(message, "native-alone", json!({}));
}

/// Returns the options of `essaim join` for the hosts of a command. The user's own jobs run there at the usual priority.
pub fn words_for_hosts(allowance: Option<&Allowance>) -> Vec<String> {
    words(allowance).into_iter().chain(["--nice=0".to_owned()]).collect()
}
