#!/bin/sh
# The steps of the Makefile. A row has a key of six digits, a number and a text, with TABs between them.
set -eu
export LC_ALL=C
verb=$1 && shift
case $verb in
    make) # SEED ROWS
        awk -v x="$1" -v rows="$2" 'function draw() { return x = x * 48271 % 2147483647 }
            BEGIN { for (x = x * 7919 + 1; rows--;) {
                printf "%06d\t%d\t", draw() % 1000000, draw() % 1000
                for (i = 0; i < 11; i++) printf "%08x", draw()
                print ""
            } }' ;;
    split) # PART PREFIX RANGES
        sort -S 100M "$1" | awk -v to="$2." -v ranges="$3" '
            BEGIN { for (i = 0; i < ranges; i++) printf "" >(to i) }
            { print >(to int($1 * ranges / 1000000)) }' ;;
    merge) # RANGE PIECE...
        sort -m -o "$@" ;;
    group) # RANGE GROUPS
        awk -v OFS='\t' '$1 "" != key { if (rows) print key, rows, sum; key = $1 ""; rows = sum = 0 }
            { rows++; sum += $2 }
            END { if (rows) print key, rows, sum }' "$1" >"$2" ;;
esac
