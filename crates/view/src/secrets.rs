//! Recognizes keys, passwords and tokens, in files and in environment variables.

use std::ffi::OsStr;

/// Names of the folders with secrets.
const FOLDERS: [&str; 7] =
    [".ssh", ".gnupg", ".aws", ".azure", ".kube", ".docker", ".password-store"];
/// Names of the files with secrets.
const FILES: [&str; 17] = [
    ".netrc",
    ".env",
    ".envrc",
    ".git-credentials",
    ".pgpass",
    ".pypirc",
    ".npmrc",
    ".htpasswd",
    "token",
    "token.json",
    "stored_tokens",
    "credentials",
    "credentials.json",
    "credentials.toml",
    "secrets.toml",
    "author.key",
    "node.key",
];
/// Endings of the names of such files.
const ENDINGS: [&str; 6] = [".token", ".swarm", ".p12", ".pfx", ".kdbx", ".keytab"];
/// Endings of files such as `.env.example`, which only show the form.
const SAMPLES: [&str; 4] = [".example", ".sample", ".template", ".dist"];
/// Parts of the names of the variables with secrets.
const WORDS: [&str; 9] = [
    "TOKEN",
    "SECRET",
    "PASSWORD",
    "PASSWD",
    "PASSPHRASE",
    "CREDENTIAL",
    "APIKEY",
    "PRIVATE",
    "COOKIE",
];
/// Whole words in such names.
const SHORT_WORDS: [&str; 7] = ["KEY", "KEYS", "PASS", "PWD", "PAT", "AUTH", "DSN"];
/// Number of the first bytes of a file by which a key is recognized.
pub const START_BYTES: usize = 4_096;

/// True if the name of a folder suggests that it has secrets.
pub fn is_secret_folder(name: &OsStr) -> bool {
    FOLDERS.iter().any(|secret| name == *secret)
}

/// True if the name of a file suggests that it has secrets.
pub fn is_secret_file(name: &OsStr) -> bool {
    let name = name.to_string_lossy();
    let ends_with = |endings: &[&str]| endings.iter().any(|ending| name.ends_with(ending));
    FILES.contains(&&*name)
        || ends_with(&ENDINGS)
        || name.starts_with(".env.") && !ends_with(&SAMPLES)
}

/// True if the first bytes of a file are those of a private key, or of the key of a private swarm.
pub fn is_key(start: &[u8]) -> bool {
    let start = String::from_utf8_lossy(&start[..start.len().min(START_BYTES)]);
    let is_first_line = |line: &str| {
        line.starts_with("-----BEGIN ") && line.contains("PRIVATE KEY")
            || line.starts_with("PuTTY-User-Key-File-")
            || line.starts_with("AGE-SECRET-KEY-1")
            || line.starts_with("essaim1-") && line.len() > 48 && !line.contains(' ')
            || line.starts_with("\"private_key\": \"-----BEGIN ")
    };
    start.lines().map(|line| line.trim_start_matches('\u{feff}').trim()).any(is_first_line)
}

/// True if a text has an address with a password, such as `https://ada:secret@example.org`, or a header with one.
pub fn has_password(text: &str) -> bool {
    let has_login = |rest: &str| {
        let host = rest.split(['/', ' ', '\n']).next().unwrap_or_default();
        // A token may also stand in the place of the name.
        host.rsplit_once('@').is_some_and(|(login, _)| login.contains(':') || login.len() >= 32)
    };
    text.split("://").skip(1).any(has_login) || text.to_ascii_lowercase().contains("authorization:")
}

/// True if the name or the value of an environment variable suggests a secret.
pub fn is_secret_variable(name: &str, value: &str) -> bool {
    // A function of bash is code.
    if name.starts_with("BASH_FUNC_") {
        return false;
    }
    let name = name.to_ascii_uppercase().replace("TOKENIZER", "");
    WORDS.iter().any(|word| name.contains(word))
        || name.split('_').any(|word| SHORT_WORDS.contains(&word))
        || has_password(value)
        || is_key(value.as_bytes())
}

/// True if a file that begins with `start` has a key or a password.
pub fn has_secret(path: &std::path::Path, start: &[u8]) -> bool {
    is_key(start) || path.ends_with(".git/config") && has_password(&String::from_utf8_lossy(start))
}
