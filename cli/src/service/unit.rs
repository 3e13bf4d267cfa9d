//! Text of the unit with which systemd runs `essaim join`.

/// Name of the unit, and of the account of the system's service.
pub const NAME: &str = "essaim";

/// Returns a unit that runs a command line with some environment variables, as a service of the
/// system or of one user.
pub fn text(is_system: bool, words: &[String], variables: &[(&str, String)]) -> String {
    let command: Vec<String> = words.iter().map(|word| quoted(word).replace('$', "$$")).collect();
    let variable = |(name, value): &(&str, String)| {
        format!("Environment={}\n", quoted(&format!("{name}={value}")))
    };
    let (network, account, target) = match is_system {
        true => (
            "Wants=network-online.target\nAfter=network-online.target\n",
            "User=essaim\nStateDirectory=essaim\nStateDirectoryMode=0700\nRuntimeDirectory=essaim\n\
             RuntimeDirectoryMode=0700\nProtectSystem=full\nPrivateTmp=yes\nNoNewPrivileges=yes\n",
            "multi-user.target",
        ),
        false => ("", "", "default.target"),
    };
    format!(
        "\
[Unit]
Description=essaim: lends this machine's cores
Documentation=man:essaim-service(1)
{network}StartLimitIntervalSec=0

[Service]
ExecStart={}
{}{account}Restart=on-failure
RestartSec=5
# Only the main process gets the signal. It finishes the running chunks, and hands the others back.
KillMode=mixed
TimeoutStopSec=60
# A chunk that runs out of memory does not end the service.
OOMPolicy=continue
LogRateLimitIntervalSec=60
LogRateLimitBurst=100

[Install]
WantedBy={target}
",
        command.join(" "),
        variables.iter().map(variable).collect::<String>()
    )
}

/// Quotes a word, so that systemd takes it as it is (systemd.syntax(7)).
fn quoted(word: &str) -> String {
    let escaped = |c: char| match c {
        '%' => "%%".to_owned(),
        '"' | '\\' => format!("\\{c}"),
        _ if c.is_ascii_control() => format!("\\x{:02x}", c as u8),
        _ => c.to_string(),
    };
    format!("\"{}\"", word.chars().map(escaped).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_unit_of_the_debian_package_is_the_same() {
        let unit = text(false, &["/usr/bin/essaim".to_owned(), "join".to_owned()], &[]);
        assert!(include_str!("../../../packaging/essaim.service").ends_with(&unit), "{unit}");
    }

    #[test]
    fn no_word_becomes_a_line_a_variable_or_a_specifier() {
        let words = ["/a b".to_owned(), "$HOME %h\"\\\nUser=root".to_owned()];
        let unit = text(false, &words, &[("A", "$1%".to_owned())]);
        let lines = r#"ExecStart="/a b" "$$HOME %%h\"\\\x0aUser=root"
Environment="A=$1%%"
"#;
        assert!(unit.contains(lines), "{unit}");
    }
}
