"""The Rust items that programs can reach. `essaim` passes on items of its inner crates, under names of its own."""

import collections
import json
import os
import re
import subprocess

# Crates that programs use beside `essaim`: the types that it shares, and the guest kit.
SHARED = ["essaim_jobs", "essaim_guest"]
LAYERS = ["base", "net", "store", "node", "service", "run"]
INNER = [f"essaim_{name}" for name in LAYERS]
# rustdoc names these types by a private module, which no program can name. The records have their first places.
MOVED = {
    "essaim_jobs::names::Arg": "essaim_jobs::manifest::Arg",
    "essaim_jobs::names::Name": "essaim_jobs::manifest::Name",
    "essaim_wasi::given::DataFile": "essaim_worker::sandbox::data::DataFile",
    "essaim_wasi::limits::StopFlag": "essaim_worker::limits::StopFlag",
    "essaim_wasi::spec::ProgramSpec": "essaim_worker::sandbox::JobSpec",
    "essaim::node::lending::hours::Moment": "essaim::node::hours::Moment",
    "coordinator_free::io::Checks": "coordinator_free::verification::Checks",
}
PATH = r"\w+(?:::\w+)+"
ITEM = rf"(?:#\[.*?\] )*pub (?:(?:const |async )*(fn|struct|enum|const|static|type|trait|use|mod) )?({PATH})"
NAMES_INNER = re.compile(rf"\b({'|'.join(INNER)})::")


class Library:
    def __init__(self, checkout, folder):
        self.checkout, self.folder = checkout, folder
        # Only rustdoc gets the variable that allows JSON. It would make cargo compile the dependencies again.
        rustdoc = folder / "rustdoc"
        rustdoc.write_text('#!/bin/sh\nRUSTC_BOOTSTRAP=1 exec rustdoc "$@"\n')
        rustdoc.chmod(0o755)
        flags = "-Zunstable-options --output-format=json --document-hidden-items"
        env = os.environ | {"RUSTDOC": str(rustdoc), "RUSTDOCFLAGS": flags}
        document = [checkout / "tests/cargo", "doc", "--quiet", "--no-deps", "--lib"]
        subprocess.run(document, cwd=checkout, env=env, check=True)
        self.docs = checkout / env.get("CARGO_TARGET_DIR", "target") / "tests/doc"
        self.outer = self.listing("essaim")
        self.shared = [item for crate in SHARED for item in self.listing(crate)]
        self.names = MOVED | dict(self.aliases())
        # Items of the inner crates that a program can name. It cannot name their traits, or call the methods of these.
        self.inner = []
        for crate in INNER:
            is_hidden = False
            for item in map(self.unalias, self.listing(crate)):
                if re.match(r"(#\[.*?\] )*(impl|pub (struct|enum|trait|mod))\b", item):
                    is_hidden = " for " in item and bool(NAMES_INNER.search(item.split(" for ")[0]))
                subject = re.match(ITEM, item)
                is_named = not NAMES_INNER.search(subject[2] if subject else item)
                # A free function may follow the methods of a trait.
                is_method = subject and subject[2].split("::")[-2][0].isupper()
                if is_named and not (is_hidden and is_method):
                    # A signature may have a type that no program can name.
                    self.inner.append(self.unalias(re.sub(rf"\bessaim_({'|'.join(LAYERS)})::", r"essaim::\1::", item)))

    def listing(self, crate):
        file = self.docs / f"{crate}.json"
        command = ["cargo", "public-api", "--rustdoc-json", file, "--omit", "blanket-impls,auto-derived-impls"]
        return subprocess.check_output(command, cwd=self.checkout, text=True).splitlines()

    def exports(self, crate):
        """Yields each public path of a crate with the path of the item's definition."""
        doc = json.loads((self.docs / f"{crate}.json").read_text())

        def walk(module, path):
            for item in (doc["index"][str(id)] for id in module["inner"]["module"]["items"]):
                use = item["inner"].get("use", {"id": item["id"], "name": item["name"], "is_glob": False})
                target, name = doc["index"].get(str(use["id"]), {"inner": {}}), f"{path}::{use['name']}"
                if "module" in target["inner"]:
                    yield from walk(target, path if use["is_glob"] else name)
                elif defined := doc["paths"].get(str(use["id"])):
                    yield name, "::".join(defined["path"])

        return walk(doc["index"][str(doc["root"])], crate)

    def aliases(self):
        """Yields each path of an item that `essaim` takes from an inner crate, with one of its paths in `essaim`."""
        chosen = {}
        for name, defined in sorted(self.exports("essaim")):
            if NAMES_INNER.match(defined):
                yield name, chosen.setdefault(defined, name)
        yield from chosen.items()
        for crate in INNER:
            yield from ((name, chosen[defined]) for name, defined in self.exports(crate) if defined in chosen)

    def unalias(self, fact):
        """Gives each item in a fact the one name under which it is compared."""

        def rename(found):
            parts = found[0].split("::")
            known = [end for end in range(2, len(parts) + 1) if "::".join(parts[:end]) in self.names]
            return "::".join([self.names["::".join(parts[: known[-1]])], *parts[known[-1] :]]) if known else found[0]

        return fact if fact.startswith("pub use") else re.sub(PATH, rename, fact)

    def facts(self):
        items = [*map(self.unalias, [*self.outer, *self.shared]), *self.inner]
        # Of the automatic traits, programs rely on `Send` and `Sync`.
        yield from (item for item in items if not re.search(r"^impl.* (!|core::(panic|marker::(Freeze|Un)))", item))
        # A program can build a struct from its fields, and match all variants of an enum.
        parts = collections.defaultdict(list)
        for item in items:
            if part := re.match(r"pub ([\w:]+)::(\w+)(: |\(|$)", item):
                parts[part[1]].append(part[2])
        open_types = re.findall(r"non_exhaustive.* pub \w+ ([\w:]+)", "\n".join(items))
        yield from (f"{name} has only {', '.join(all)}" for name, all in parts.items() if name not in open_types)

    def hidden_names(self):
        """Yields the paths of the items, methods and fields that have `#[doc(hidden)]`."""
        for crate in ["essaim", *SHARED, *INNER]:
            doc = json.loads((self.docs / f"{crate}.json").read_text())
            paths = {int(id): "::".join(about["path"]) for id, about in doc["paths"].items()}
            for item in doc["index"].values():
                if (block := item["inner"].get("impl")) and (owner := block["for"].get("resolved_path")):
                    names = {id: doc["index"][str(id)]["name"] for id in block["items"]}
                    paths |= {id: f"{paths.get(owner['id'])}::{name}" for id, name in names.items()}
                if isinstance(kind := item["inner"].get("struct", {}).get("kind"), dict) and "plain" in kind:
                    names = {id: doc["index"][str(id)]["name"] for id in kind["plain"]["fields"]}
                    paths |= {id: f"{paths.get(item['id'])}::{name}" for id, name in names.items()}
            for item in doc["index"].values():
                if item["id"] in paths and "doc(hidden)" in str(item["attrs"]):
                    yield self.unalias(paths[item["id"]])

    def promises(self):
        """Returns the facts that a release of this library would promise: those that are about no hidden name, or its parts."""
        hidden = tuple(f"{name}::" for name in self.hidden_names())
        return {fact for fact in self.facts() if not ((item := re.match(ITEM, fact)) and f"{item[2]}::".startswith(hidden))}

    def additions(self, released):
        """Returns the facts about `essaim` that are in none of the records `released`."""
        known = {*map(self.unalias, released), *(f"pub use {item[2]}" for fact in released if (item := re.match(ITEM, fact)))}
        is_about = re.compile(r"(?:#\[.*?\] )*(pub (\w+ )*essaim::|impl.* for essaim::)").match
        return {fact for fact in self.promises() if is_about(fact) and fact not in known}

    def compile_uses(self, released):
        """Compiles a program that uses each name in the records `released` that needs no further types."""
        items = [(*item.groups(), fact[item.end() :]) for fact in released if (item := re.match(ITEM, fact))]
        of_traits, is_of_trait = set(), False
        for item in [*map(self.unalias, self.outer), *self.inner, *self.shared]:
            is_of_trait = " for " in item or "trait" in item if re.match("impl|pub trait", item) else is_of_trait
            of_traits.update([found[2]] if is_of_trait and (found := re.match(ITEM, item)) else [])
        generic = {path for kind, path, rest in items if kind in ["struct", "enum"] and rest.startswith("<")}
        lines = set()
        for kind, path, rest in items:
            owner, name = path.rsplit("::", 1)
            if not path.startswith("essaim") or rest.startswith("<") and kind is None:
                continue
            elif owner.split("::")[-1][0].islower():
                lines.add(f"use {path} as _;")
            elif any(path.startswith(f"{one}::") for one in generic) or self.unalias(path) in of_traits:
                continue
            elif kind is None and rest.startswith(": "):
                lines.add(f"let _ = |it| if let {owner} {{ {name}: _, .. }} = it {{}};")
            elif kind is None and name[0].isupper():
                lines.add(f"use {path} as _;")
            elif kind in ["fn", "const"] and not rest.startswith("<") and "impl " not in rest:
                lines.add(f"let _ = {path};")
        source = self.folder / "uses.rs"
        source.write_text("#![allow(warnings)]\nfn main() {\n" + "\n".join(sorted(lines)) + "\n}\n")
        command = [self.checkout / "tests/cargo", "check", "--quiet", "--lib", "--message-format", "json"]
        built = map(json.loads, subprocess.check_output(command, cwd=self.checkout).splitlines())
        files = {one["target"]["name"]: file for one in built for file in one.get("filenames", []) if file.endswith(".rmeta")}
        crates = [f"--extern={crate}={files[crate]}" for crate in ["essaim", *SHARED]]
        search = f"-Ldependency={os.path.dirname(files['essaim'])}"
        options = ["--edition=2024", "--emit=metadata", "--out-dir", self.folder, search]
        subprocess.run(["rustc", *options, *crates, source], check=True)
        print(f"a program that uses {len(lines)} released names compiles")
