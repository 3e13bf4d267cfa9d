//! Bound on a job's wrong results, in the forms in which the doors pass it on.

use coordinator_free::Bound;
use essaim_jobs::Diagnostic;
use essaim_store::Outputs;
use serde_json::{Value, json};

/// Share of wrong results beyond which a bound is of little use.
const WEAK: f64 = 0.2;

/// Returns the evidence about the job's results from strangers, once all outputs are final. It is
/// empty before, and for a job without such results. Reads the disk.
#[must_use]
pub fn own_bound(outputs: &Outputs) -> Bound {
    outputs.runs().evidence().unwrap_or_default()
}

/// Returns the same for the earlier jobs from which this one has taken outputs.
#[must_use]
pub fn earlier_bound(outputs: &Outputs) -> Bound {
    let mut all = Bound::default();
    outputs.runs().earlier_evidence().iter().for_each(|bound| all.add(bound));
    all
}

/// Returns a bound as JSON, which is null if no result is from a stranger.
#[must_use]
pub fn bound_fields(bound: &Bound) -> Value {
    let fields = json!({
        "wrong_below": bound.share(),
        "results": bound.results(),
        "own_runs": bound.runs(),
        "doubted": bound.doubted(),
        "sentence": bound.to_string(),
    });
    if bound.results() > 0 { fields } else { Value::Null }
}

/// Describes the bound of a job, and that of the jobs from which it has taken outputs, in a line each.
pub fn bound_lines(own: &Bound, earlier: &Bound) -> impl Iterator<Item = String> + use<> {
    let is_weak = own.share().is_none_or(|share| share > WEAK);
    let advice = if is_weak { "; --wrong-below asks for more checks" } else { "" };
    let own = (own.results() > 0).then(|| format!("{own}{advice}"));
    own.into_iter()
        .chain((earlier.results() > 0).then(|| format!("in the earlier jobs, {earlier}")))
}

/// Returns the warning about accepted results of a stranger that was caught later, if there are any.
#[must_use]
pub fn doubt(bound: &Bound) -> Option<Diagnostic> {
    let message = format!(
        "the output may be wrong: a machine that was caught with a wrong result had returned {} of \
         the accepted ones, and this machine could not run them again",
        bound.doubted()
    );
    let hint = "run the job again with --cpus 1 or more, and with --no-cache";
    (bound.doubted() > 0).then(|| Diagnostic::new(message, hint))
}
