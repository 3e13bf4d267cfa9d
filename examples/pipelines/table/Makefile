# Sorts a table by its first column, and adds up the second one for each key. No step holds more than one part of it.
#
#   parts/N        a part of the table
#   pieces/N.R     the sorted rows of a part whose keys are in the range R
#   ranges/R       all rows of this range, merged
#   groups/R       the number and the sum of the rows of each key there

PARTS = 16
RANGES = 8
ROWS = 500000

STEP = essaim exec -n $(HOSTS:%=-S %) --in $^ --out $(or $1,$@) --
TOOL = ./table.sh
ifeq ($(PROGRAM),wasm)
TOOL = build/wasm32-wasip1/release/table.wasm
endif

parts := $(shell seq -w $(PARTS))
ranges := $(shell seq 0 $$(($(RANGES) - 1)))

.DELETE_ON_ERROR:
.SECONDARY:
.PHONY: all clean

all: sorted.tsv groups.tsv

parts/%:
	@mkdir -p parts pieces ranges groups
	./table.sh make $* $(ROWS) >$@

$(addprefix pieces/%.,$(ranges)): parts/% | $(TOOL)
	$(call STEP,$(addprefix pieces/$*.,$(ranges))) $(TOOL) split $< pieces/$* $(RANGES)

ranges/%: $(foreach part,$(parts),pieces/$(part).%) | $(TOOL)
	$(STEP) $(TOOL) merge $@ $^

groups/%: ranges/% | $(TOOL)
	$(STEP) $(TOOL) group $< $@

sorted.tsv: $(ranges:%=ranges/%)
	cat $^ >$@

groups.tsv: $(ranges:%=groups/%)
	cat $^ >$@

build/wasm32-wasip1/release/table.wasm: src/main.rs
	cargo build --release --target wasm32-wasip1 --target-dir build

clean:
	rm -rf parts pieces ranges groups build sorted.tsv groups.tsv
