# Starts essaim as a worker on a host. `session.rs` joins these lines, and puts them between single quotes for any login shell.
# So each ends with `;` or a keyword, and none has a single quote, a backslash or an exclamation mark. $1 names the copy.
folder="${XDG_CACHE_HOME:-$HOME/.cache}/essaim/bin";
copy="$folder/$1";
touch -c "$copy" 2>/dev/null;
for essaim in "$copy" essaim "$HOME/.local/bin/essaim" "$HOME/.cargo/bin/essaim"; do
    if "$essaim" remote-worker --probe </dev/null >/dev/null 2>&1; then exec "$essaim" remote-worker; fi;
done;
echo;
echo "essaim-missing $(uname -sm)";
read -r bytes || exit;
umask 077;
mkdir -p "$folder" && part=$(mktemp "$folder/part.XXXXXX") || exit;
# Copies of other versions go once they have not been used for a month.
find "$folder" -type f -mtime +30 -exec rm -f {} + 2>/dev/null;
if head -c "$bytes" | gzip -d >"$part" && chmod 700 "$part" && mv "$part" "$copy"; then exec "$copy" remote-worker; fi;
rm -f "$part";
exit 1;
