//! The one rule for secrets: recognizes keys, passwords and tokens, in files and in environment variables.

use std::ffi::OsStr;
use std::fs::{File, Metadata};
use std::io::Read;
use std::path::Path;

/// Names of the folders with secrets.
const FOLDERS: [&str; 8] =
    [".ssh", ".gnupg", ".aws", ".azure", ".kube", ".docker", ".password-store", ".secrets"];
/// Names of the files with secrets.
const FILES: [&str; 18] = [
    ".netrc",
    ".envrc",
    ".git-credentials",
    ".pgpass",
    ".my.cnf",
    ".s3cfg",
    ".pypirc",
    ".npmrc",
    ".htpasswd",
    ".vault-token",
    "token",
    "token.json",
    "stored_tokens",
    "credentials",
    "kaggle.json",
    "rclone.conf",
    "author.key",
    "node.key",
];
/// Endings of the names of such files.
const ENDINGS: [&str; 11] = [
    ".env", ".secret", ".secrets", ".token", ".swarm", ".p12", ".pfx", ".jks", ".kdbx", ".keytab",
    ".tfstate",
];
/// Words in the names of such files, as in `secrets.yaml` or `client_secret_1.json`, if they have one of the `SETTINGS`.
const FILE_WORDS: [&str; 3] = ["secret", "secrets", "credentials"];
/// Extensions of files with settings. Code such as `secrets.py` is none.
const SETTINGS: [&str; 8] = ["yaml", "yml", "json", "toml", "ini", "cfg", "conf", "properties"];
/// Words in the names of files such as `.env.example`, which only show the form.
const SAMPLES: [&str; 5] = ["example", "sample", "template", "dist", "schema"];

/// Endings of the words that mark a variable as a password, which can be as short as a PIN.
const PASSWORDS: [&str; 3] = ["PASSWORD", "PASSWD", "PASSPHRASE"];
/// Endings of the other words that mark a variable as a secret.
const STRONG: [&str; 7] =
    ["TOKEN", "SECRET", "SECRETS", "CREDENTIAL", "CREDENTIALS", "APIKEY", "COOKIE"];
/// Words that do so only after one of the `OWNERS`, or with a value that looks made by a machine.
const WEAK: [&str; 9] = ["KEY", "KEYS", "TOKENS", "PASS", "PWD", "PAT", "AUTH", "DSN", "PRIVATE"];
/// Words in names such as `API_KEY` or `DB_PASS`.
const OWNERS: [&str; 17] = [
    "API",
    "ACCESS",
    "PRIVATE",
    "LICENSE",
    "ENCRYPTION",
    "SIGNING",
    "MASTER",
    "APP",
    "AUTH",
    "DB",
    "MYSQL",
    "REDIS",
    "SMTP",
    "FTP",
    "ADMIN",
    "ROOT",
    "USER",
];
/// Last words of variables such as `TOKEN_TYPE`, which describe a secret.
const ABOUT: [&str; 9] = ["NAME", "TYPE", "KIND", "MODE", "METHOD", "FILE", "PATH", "DIR", "URL"];
/// Beginnings of the tokens of well-known services, which are secrets under any name.
const TOKENS: [&str; 11] = [
    "ghp_",
    "gho_",
    "ghs_",
    "github_pat_",
    "glpat-",
    "hf_",
    "sk-",
    "sk_live_",
    "xoxb-",
    "AKIA",
    "eyJ",
];
/// Number of the first bytes of a file by which a key is recognized.
pub const START_BYTES: usize = 4_096;
/// Maximum length of a file with settings that is searched for secrets, in bytes.
pub const SETTINGS_BYTES: u64 = 1 << 20;
/// Maximum length of a file that is opened only to see if it is a key, in bytes.
const KEY_BYTES: u64 = 16 << 10;

/// True if the name of a folder suggests that it has secrets.
pub fn is_secret_folder(name: &OsStr) -> bool {
    FOLDERS.iter().any(|secret| name == *secret)
}

/// True if the name of a file suggests that it has secrets.
pub fn is_secret_file(name: &OsStr) -> bool {
    let name = name.to_string_lossy();
    let has_word = |words: &[&str]| {
        name.split(['.', '-', '_']).any(|word| words.iter().any(|it| it.eq_ignore_ascii_case(word)))
    };
    let has_settings = || name.rsplit_once('.').is_some_and(|(_, kind)| SETTINGS.contains(&kind));
    let is_suspect = FILES.contains(&&*name)
        || ENDINGS.iter().any(|ending| name.ends_with(ending))
        || name.starts_with(".env.")
        || has_settings() && has_word(&FILE_WORDS);
    is_suspect && !has_word(&SAMPLES)
}

/// True if the first bytes of a file are those of a private key, or of the key of a private swarm.
fn is_key(start: &[u8]) -> bool {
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
fn has_password(text: &str) -> bool {
    let has_login = |rest: &str| {
        let host = rest.split(['/', ' ', '\n']).next().unwrap_or_default();
        // A token may also stand in the place of the name.
        host.rsplit_once('@').is_some_and(|(login, _)| login.contains(':') || login.len() >= 32)
    };
    let lower = text.to_ascii_lowercase();
    text.split("://").skip(1).any(has_login)
        || ["authorization:", "password="].iter().any(|mark| lower.contains(mark))
}

/// True if the text of a file with settings has a secret, as a variable could.
pub fn has_secret_setting(text: &str) -> bool {
    let is_secret = |line: &str| {
        let (name, value) =
            line.split_once('=').or_else(|| line.split_once(": ")).unwrap_or(("", line));
        let name = name.split_whitespace().next_back().unwrap_or_default().trim_matches('"');
        // That is the password in git's `sendemail.smtpPass`.
        let name =
            name.to_ascii_lowercase().replace("smtppass", "password").replace(['-', '.'], "_");
        has_password(line)
            || is_secret_variable(&name, value.trim_matches([' ', '\t', '"', '\'', ',']))
    };
    text.lines().any(is_secret)
}

/// True if a file that begins with `start` has a key or a password.
pub fn has_secret(path: &Path, start: &[u8]) -> bool {
    is_key(start) || path.ends_with(".git/config") && has_password(&String::from_utf8_lossy(start))
}

/// True if a file or folder is a secret, by its name or by its first bytes. Blocks.
pub fn is_secret_entry(path: &Path, about: &Metadata) -> bool {
    let name = path.file_name().unwrap_or_default();
    let begins_so = || {
        let mut start = Vec::new();
        let read =
            File::open(path).and_then(|file| file.take(START_BYTES as u64).read_to_end(&mut start));
        read.is_ok() && has_secret(path, &start)
    };
    is_secret_folder(name)
        || about.is_file() && (is_secret_file(name) || about.len() <= KEY_BYTES && begins_so())
}

/// True if a value has the form of a token of a well-known service.
fn is_token(value: &str) -> bool {
    let is_random = |rest: &str| {
        rest.len() >= 16
            && rest.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
            && rest.bytes().any(|byte| byte.is_ascii_uppercase())
    };
    TOKENS.iter().filter_map(|start| value.strip_prefix(start)).any(is_random)
}

/// True if a value is a switch, a place on this machine, or a mark such as `<pad>`.
fn is_setting(value: &str) -> bool {
    let switches = ["", "0", "1", "true", "false", "yes", "no", "on", "off", "none", "auto"];
    let is_mark = value.starts_with(['<', '[']) && value.ends_with(['>', ']']) && value.len() <= 24;
    switches.iter().any(|switch| switch.eq_ignore_ascii_case(value))
        || is_mark
        || Path::new(value).is_absolute() && Path::new(value).exists()
}

/// True if a value is a number such as a count or a limit.
fn is_amount(value: &str) -> bool {
    let digits = value.trim_end_matches(['k', 'K', 'm', 'M']).replace('_', "");
    value.len() <= 9 && digits.parse::<f64>().is_ok()
}

/// True if a value consists of a few words and small numbers, as `date`, `user_id` or `v2` do.
fn is_worded(value: &str) -> bool {
    let is_word = |part: &str| {
        let is_lower = part.bytes().skip(1).all(|byte| byte.is_ascii_lowercase());
        let is_upper = part.bytes().all(|byte| byte.is_ascii_uppercase());
        part.len() <= 3 || part.len() <= 14 && (is_lower || is_upper)
    };
    value.len() <= 40 && value.split(['_', '-', '.', ',', ':', '/', ' ']).all(is_word)
}

/// True if an environment variable is a secret. Its value may be one by itself, or its name suggests one, and its value fits.
pub fn is_secret_variable(name: &str, value: &str) -> bool {
    // A function of bash is code.
    if name.starts_with("BASH_FUNC_") {
        return false;
    } else if has_password(value) || is_key(value.as_bytes()) || is_token(value) {
        return true;
    }
    let name = name.to_ascii_uppercase();
    let words: Vec<&str> = name.split('_').collect();
    let ends_so =
        |word: &str, endings: &[&str]| endings.iter().any(|ending| word.ends_with(ending));
    let last = words.last().copied().unwrap_or_default();
    let is_strong = words.iter().any(|word| ends_so(word, &PASSWORDS) || ends_so(word, &STRONG))
        || words.windows(2).any(|pair| OWNERS.contains(&pair[0]) && WEAK.contains(&pair[1]));
    let is_weak = words.iter().any(|word| WEAK.contains(word));
    if !is_strong && !is_weak || is_setting(value) {
        false
    } else if is_strong && !ABOUT.contains(&last) {
        // A number is a limit in `TOKEN_LIMIT`, and a PIN in `DB_PASSWORD`.
        let may_be_pin = value.len() >= 4
            && (ends_so(last, &PASSWORDS) || ["PASS", "PWD", "SECRET"].contains(&last));
        may_be_pin || !is_amount(value)
    } else {
        !is_amount(value) && !is_worded(value)
    }
}

/// True if a part of a command line names a variable, as `$TOKEN` and `os.environ["TOKEN"]` do.
pub fn names_variable(text: &str, name: &str) -> bool {
    text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_')
        .any(|word| word == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judged(variables: &str, are_secrets: bool) {
        for (name, value) in variables.split_whitespace().filter_map(|it| it.split_once('=')) {
            assert_eq!(is_secret_variable(name, value), are_secrets, "{name}={value}");
        }
    }

    #[test]
    fn a_variable_is_a_secret_if_its_name_and_its_value_fit_or_by_its_value_alone() {
        judged(
            "HF_TOKEN=t AWS_SECRET_ACCESS_KEY=made-up OPENAI_API_KEY=word PGPASSWORD=postgres DB_PASSWORD=1234 \
             DB_PASSWORD_PROD=hunter DB_PASS=hunter MYSQL_PWD=root PASS=hunter2 STRIPE_KEY=made-up-4711 npm_token=abc \
             API_KEY=123456789012 TOKEN_URL=https://example.org/?a=Zm9v4711 SECRET=/no/such/Zm9v DB=pg://a:b@c/d \
             CONNECTION=host;Password=a ANY=ghp_MadeUp0123456789abcdef SENTRY_DSN=0123456789abcdef",
            true,
        );
        judged(
            "MAX_TOKENS=4096 MAX_NEW_TOKENS=128k SORT_KEY=date PARTITION_KEY=user_id CACHE_KEY=v2 PASS=2 RENDER_PASS=first \
             TOKEN_LIMIT=100000 TOKEN_TYPE=bearer PAD_TOKEN=<pad> EOS_TOKEN=50256 PASSWORD_MIN_LENGTH=12 USE_AUTH=true \
             AUTH_METHOD=oauth TOKENIZERS_PARALLELISM=false KEYBOARD=us4711 GIT_AUTHOR_NAME=ada4711 GOPRIVATE=example.org/a1b2 \
             HF_TOKEN= SECRET_NAME=prod-db MODEL=sk-learn REPO=ssh://git@example.org/a COMMIT=0123456789abcdef0123",
            false,
        );
        assert!(!is_secret_variable("CREDENTIALS", &std::env::temp_dir().to_string_lossy()));
    }

    #[test]
    fn files_with_secrets_are_known_by_their_names_but_code_and_samples_are_none() {
        let secret = ".env .env.local prod.env secrets.yaml secrets.prod.yml app-secrets.json client_secret_1.json \
                      credentials.toml Secrets.toml terraform.tfstate";
        let plain = ".env.example example.env secrets.example.yaml secrets.py secretary.json environment.yaml config.yaml";
        for (names, are_secrets) in [(secret, true), (plain, false)] {
            for name in names.split_whitespace() {
                assert_eq!(is_secret_file(name.as_ref()), are_secrets, "{name}");
            }
        }
    }

    #[test]
    fn a_line_names_only_whole_variables() {
        assert!(
            ["echo $TOKEN", "${TOKEN:-a}", "environ['TOKEN']"]
                .iter()
                .all(|it| names_variable(it, "TOKEN"))
        );
        assert!(!["$TOKENS", "$MY_TOKEN", "token"].iter().any(|it| names_variable(it, "TOKEN")));
    }
}
