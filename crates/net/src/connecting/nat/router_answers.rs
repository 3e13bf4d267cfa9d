//! Decoders of the answers of a router, by the protocol UPnP Internet Gateway Device. Any machine
//! in the local network can have sent them.

use hyper::Uri;
use hyper::http::uri::PathAndQuery;
use roxmltree::{Document, Node, ParsingOptions};

use crate::limits;

/// Names of the services that forward ports, without their versions.
const SERVICES: [&str; 2] = [
    "urn:schemas-upnp-org:service:WANIPConnection:",
    "urn:schemas-upnp-org:service:WANPPPConnection:",
];

/// Port and path of a URL. It has no host, so that an answer cannot name another machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Url {
    pub(super) port: u16,
    pub(super) path: PathAndQuery,
}

/// Service of a router that forwards ports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Service {
    /// One of [`SERVICES`], with a version.
    pub(super) name: String,
    /// URL for requests.
    pub(super) control: Url,
}

impl Url {
    /// Parses a URL. Without a host, it is a path at the port `base`. Routers mean such a path to
    /// begin at the root, even without a slash.
    fn parse(text: &str, base: u16) -> Option<Url> {
        if !text.contains("://") {
            let path = format!("/{}", text.trim_start_matches('/')).parse().ok()?;
            return Some(Url { port: base, path });
        }
        let url = text.parse::<Uri>().ok().filter(|url| url.scheme_str() == Some("http"))?;
        let host = url.authority()?;
        let port = if host.as_str() == host.host() { 80 } else { host.port_u16()? };
        Some(Url { port, path: url.path_and_query()?.clone() })
    }
}

/// Returns the URL of the description to which the answer to a search refers.
pub fn location(answer: &[u8]) -> Option<Url> {
    let answer = String::from_utf8_lossy(answer);
    let mut fields = answer.lines().filter_map(|line| line.split_once(':'));
    let (_, url) = fields.find(|(name, _)| name.trim().eq_ignore_ascii_case("location"))?;
    Url::parse(url.trim(), 80)
}

/// Returns the services that forward ports, from the description that a router has sent from
/// `port`. There are at most [`limits::ROUTER_SERVICES`].
pub fn services(description: &[u8], port: u16) -> Vec<Service> {
    let services = read(description, |root| {
        let base = text(root, "URLBase").and_then(|base| Url::parse(base, port));
        let port = base.map_or(port, |base| base.port);
        let service = |element: Node<'_, '_>| {
            let name = text(element, "serviceType")?;
            let version = SERVICES.iter().find_map(|service| name.strip_prefix(service))?;
            version.parse::<u8>().ok()?;
            let control = Url::parse(text(element, "controlURL")?, port)?;
            Some(Service { name: name.to_owned(), control })
        };
        let elements = root.descendants().filter(|element| element.has_tag_name("service"));
        Some(elements.filter_map(service).take(limits::ROUTER_SERVICES).collect())
    });
    services.unwrap_or_default()
}

/// Returns the value called `name` in the answer to a request.
pub fn value(answer: &[u8], name: &str) -> Option<String> {
    read(answer, |root| {
        let element = root.descendants().find(|element| element.has_tag_name(name))?;
        Some(element.text()?.trim().to_owned())
    })
}

/// Returns the text of the child of `parent` that is called `name`, in any namespace.
fn text<'a>(parent: Node<'a, '_>, name: &str) -> Option<&'a str> {
    Some(parent.children().find(|child| child.has_tag_name(name))?.text()?.trim())
}

/// Parses XML, and passes its root to `find`. The parser is not recursive, and expands no entities.
fn read<T>(xml: &[u8], find: impl Fn(Node<'_, '_>) -> Option<T>) -> Option<T> {
    if xml.iter().filter(|byte| **byte == b'=').count() > limits::ROUTER_ATTRIBUTES {
        return None;
    }
    let parse = |xml: &str| {
        let options = ParsingOptions { nodes_limit: limits::ROUTER_NODES, ..Default::default() };
        find(Document::parse_with_options(xml, options).ok()?.root_element())
    };
    // Some routers pad their answers, or do not escape the names that their users give them.
    let xml = String::from_utf8_lossy(xml);
    let xml = xml.trim_matches(|char: char| char.is_whitespace() || char == '\0');
    parse(xml).or_else(|| parse(&xml.replace('&', "&amp;")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_port_and_the_path_of_a_url_count() {
        let parse = |text| Url::parse(text, 7).map(|url| (url.port, url.path.to_string()));
        for (text, port, path) in [
            ("http://router:5000/a?b", 5_000, "/a?b"),
            ("http://router", 80, "/"),
            ("/a/b", 7, "/a/b"),
            ("a", 7, "/a"),
            ("//other/a", 7, "/other/a"),
        ] {
            assert_eq!(parse(text), Some((port, path.to_owned())), "{text}");
        }
        for text in ["http://", "http://a:b/", "http://a:99999/", "https://a/", "/a\r\nHost: b"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    #[test]
    fn xml_beyond_the_limits_is_refused() {
        let found = |xml: String| value(xml.as_bytes(), "v");
        let nested = |depth| format!("{}<v>1</v>{}", "<a>".repeat(depth), "</a>".repeat(depth));
        let deepest = limits::ROUTER_NODES as usize - 3;
        assert_eq!(found(nested(deepest)).as_deref(), Some("1"));
        assert_eq!(found(nested(deepest + 1)), None);
        let attributes = |count| (0..count).map(|n| format!(" a{n}=''")).collect::<String>();
        assert!(found(format!("<v{}>1</v>", attributes(limits::ROUTER_ATTRIBUTES))).is_some());
        assert_eq!(found(format!("<v{}>1</v>", attributes(limits::ROUTER_ATTRIBUTES + 1))), None);
        assert_eq!(found("<!DOCTYPE v [<!ENTITY e '1'>]><v>&e;</v>".to_owned()), None);
    }

    #[test]
    fn a_description_names_few_services_and_adds_nothing_to_a_request() {
        let described = |version: &str, count| {
            let service = format!(
                "<service><serviceType>{}{version}</serviceType><controlURL>/</controlURL></service>",
                SERVICES[0]
            );
            services(format!("<root>{}</root>", service.repeat(count)).as_bytes(), 80).len()
        };
        assert_eq!(described("2", 100), limits::ROUTER_SERVICES);
        assert_eq!(described("1\"\nHost: other", 1), 0);
    }
}
