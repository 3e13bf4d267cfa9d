//! Distribution of the lent cores among this node's jobs. The jobs of this node's user come first,
//! and may have claimed more cores. Other authors share the lent cores that are left by their weights.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coordinator_free::io::Input;
use essaim_jobs::native::WHOLE_GPU;
use essaim_jobs::{AuthorId, Description, JobId};
use essaim_worker::{Shortage, Workers};
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::info;

use super::accounts::Accounts;
use super::context::Context;
use super::status::StatusBoard;
use crate::job::JobState;
use crate::lending::claims::Claims;
use crate::lending::governor::Lent;

/// Time after which a machine without a free GPU asks for chunks again.
const WITHOUT_GPUS: Duration = Duration::from_secs(5);

/// Need of one job for cores.
struct Need {
    /// Author of the job. `None` for a job of this node's user.
    author: Option<AuthorId>,
    /// Number of chunks that are running or waiting to run.
    chunks: u32,
    /// Maximum number of chunks for which there are memory and cores at the same time.
    fitting: u16,
    /// True if the members have all results, and wait for the author to collect them.
    is_over: bool,
    /// True if the job is open. Its author shares a machine among all such jobs.
    has_steps: bool,
}

/// Cores that this node lends, and their distribution.
pub(super) struct Cores {
    lent: watch::Receiver<Lent>,
    claims: watch::Receiver<Claims>,
    /// Number of cores that the worker pool grants to this node's user, whatever is lent.
    claimed: u16,
    /// Number of idle cores in this node's advert.
    advertised: Option<u16>,
    /// Weights by which the authors of this node's jobs share the cores.
    weights: BTreeMap<AuthorId, u32>,
    /// Numbers of the jobs whose chunks have waited for a GPU here, each with the latest time at which they did.
    without_gpus: BTreeMap<u32, Instant>,
}

impl Cores {
    pub(super) fn new(lent: watch::Receiver<Lent>, claims: watch::Receiver<Claims>) -> Cores {
        Cores {
            lent,
            claims,
            claimed: 0,
            advertised: None,
            weights: BTreeMap::new(),
            without_gpus: BTreeMap::new(),
        }
    }

    /// Returns the number of cores that the node currently lends.
    pub(super) fn lent(&self) -> Lent {
        *self.lent.borrow()
    }

    /// Returns the number of this machine's cores that the jobs of this node's user can expect.
    pub(super) fn own(&self, ctx: &Context) -> u16 {
        if self.claimed == 0 { ctx.node.cpus } else { self.claimed.max(self.lent().cores) }
    }

    /// Waits until the lent or the claimed cores change. Fails if the governor has ended.
    pub(super) async fn changed(&mut self, pool: &Workers) -> Result<(), watch::error::RecvError> {
        tokio::select! {
            changed = self.lent.changed() => {
                changed?;
                let Lent { cores, why } = *self.lent.borrow_and_update();
                info!(lent = cores, ?why, "cores lent");
            }
            Ok(()) = self.claims.changed() => {
                self.claimed = pool.claim(self.claims.borrow_and_update().largest().into()) as u16;
            }
        }
        Ok(())
    }

    /// Updates the weights by which the authors of this node's jobs share the cores.
    fn weigh_authors(&mut self, ctx: &Context, accounts: &Accounts) {
        let weights = accounts.weights(ctx);
        if weights != self.weights {
            ctx.node.pool.set_weights(weights.clone());
            self.weights = weights;
        }
    }

    /// Tells each job that is ready to run how many chunks it may run at the same time. Called
    /// regularly, because this depends on the number of chunks that this node's user has.
    pub(super) fn share_threads(&mut self, ctx: &mut Context, accounts: &Accounts) {
        self.weigh_authors(ctx, accounts);
        self.note_busy_gpus(ctx);
        let ready: Vec<&JobState> = ctx.jobs.states().filter(|state| state.may_run()).collect();
        let used = cores_in_use(&ready);
        let need_of = |state: &&JobState| {
            let need = need(ctx, state, self.lent().cores, self.claimed);
            let is_blocked = self.without_gpus.contains_key(&state.number)
                || !need.is_over && waits_for_cores(state, &used, self.lent().cores);
            Need { fitting: if is_blocked { 0 } else { need.fitting }, ..need }
        };
        let needs: Vec<Need> = ready.iter().map(need_of).collect();
        let threads = shares(self.lent().cores, self.claimed, &needs, &self.weights);
        let changed: Vec<(JobId, u16)> = ready
            .iter()
            .zip(threads)
            .filter(|(state, threads)| state.member.given_threads() != *threads)
            .map(|(state, threads)| (state.location.job, threads))
            .collect();
        for (job, threads) in changed {
            ctx.input(job, Input::Threads(threads));
        }
    }

    /// Notes the jobs whose chunks all wait for a GPU. These get no threads for a while, so the chunks go elsewhere.
    fn note_busy_gpus(&mut self, ctx: &Context) {
        self.without_gpus.retain(|_, since| since.elapsed() < WITHOUT_GPUS);
        for state in ctx.jobs.states().filter(|state| state.manifest.description.program.gpus() > 0)
        {
            if state.member.load().running > 0 {
                self.without_gpus.remove(&state.number);
            } else if ctx.node.pool.shortage(state.number.into()) == Some(Shortage::Gpus) {
                self.without_gpus.insert(state.number, Instant::now());
            }
        }
    }

    /// Updates the advert of a node that lends cores, if its number of idle cores has changed.
    pub(super) async fn advertise(&mut self, ctx: &Context, status: &StatusBoard) {
        let idle = status.idle_of(self.lent().cores);
        if ctx.node.lends && self.advertised.replace(idle) != Some(idle) {
            ctx.node.net.advertise(ctx.node.advert(idle)).await;
        }
    }
}

/// Returns the cores on which the native chunks of each author run.
fn cores_in_use(jobs: &[&JobState]) -> BTreeMap<AuthorId, u32> {
    let mut used = BTreeMap::new();
    for state in jobs {
        let cores = state.manifest.description.program.native().map_or(0, |native| native.cores);
        *used.entry(state.manifest.author).or_default() +=
            state.member.load().running * u32::from(cores);
    }
    used
}

/// True if a native job of an absent author runs nothing here, because its author's other jobs have the `lent` cores. Without
/// threads, it gives its chunks to the first member that has a free core.
fn waits_for_cores(state: &JobState, used: &BTreeMap<AuthorId, u32>, lent: u16) -> bool {
    state.manifest.description.is_native()
        && state.is_author_absent()
        && state.member.load().running == 0
        && used.get(&state.manifest.author).is_some_and(|used| *used >= lent.into())
}

fn need(ctx: &Context, state: &JobState, lent: u16, claimed: u16) -> Need {
    let cores = if state.author.is_some() { lent.max(claimed) } else { lent };
    let Description { program, chunk_memory, options, .. } = &state.manifest.description;
    let at_once = program.native().map_or(u16::MAX, |native| (cores / native.cores).max(1));
    let gpus = ctx.node.native.as_ref().map_or(0, |host| host.gpus().len() as u16);
    let at_once =
        at_once.min((gpus * WHOLE_GPU).checked_div(program.gpus()).unwrap_or(u16::MAX).max(1));
    let load = state.member.load();
    // If each chunk has a limit of its own, only the worker knows how many fit.
    let limit = if chunk_memory.is_some() { 0 } else { options.limits.assured_memory_bytes() };
    Need {
        author: state.payer(),
        chunks: load.running + load.queued.saturating_sub(load.blocked),
        fitting: fitting_chunks(ctx.node.memory_bytes, limit).min(at_once),
        is_over: state.is_author_absent() && state.member.has_all_results(),
        has_steps: state.has_trusted_steps,
    }
}

/// Returns how many chunks each job may run at the same time. The jobs of this node's user get all
/// `lent` or `claimed` cores for which they have chunks. Other authors get parts of the rest of the
/// lent cores in proportion to their weights, however many jobs they have, and one chunk more while
/// there are no more authors than cores. A job that is over takes nothing from the others. It keeps
/// its cores, in case that results are lost.
fn shares(lent: u16, claimed: u16, needs: &[Need], weights: &BTreeMap<AuthorId, u32>) -> Vec<u16> {
    let cores = lent.max(claimed);
    let mut jobs_of: BTreeMap<Option<AuthorId>, u16> = BTreeMap::new();
    // Other people's jobs request chunks only after they have got cores.
    let counts = |need: &&Need| {
        !need.is_over && (need.author.is_some() && !need.has_steps || need.chunks > 0)
    };
    let mut with_steps = BTreeSet::new();
    for need in
        needs.iter().filter(counts).filter(|need| !need.has_steps || with_steps.insert(need.author))
    {
        *jobs_of.entry(need.author).or_default() += 1;
    }
    let part = |cores: u16, need: &Need| {
        let jobs = jobs_of.get(&need.author).copied().unwrap_or(1);
        cores.div_ceil(jobs).min(need.fitting)
    };
    let own = needs.iter().filter(|need| need.author.is_none());
    let used: u32 = own.map(|need| need.chunks.min(part(cores, need).into())).sum();
    let left = u32::from(lent).saturating_sub(used) as u16;
    let weight = |author: &AuthorId| u64::from(weights.get(author).copied().unwrap_or(1));
    let total: u64 = jobs_of.keys().flatten().map(weight).sum();
    let authors = jobs_of.keys().flatten().count();
    let cores_of = |need: &Need| match &need.author {
        None => cores,
        Some(author) => {
            let own = weight(author);
            let all = if jobs_of.contains_key(&need.author) { total } else { total + own };
            let share = (u64::from(left) * own).div_ceil(all) as u16;
            // The worker divides the CPU time among the chunks that it has. With one chunk more than
            // its share, an author to whom CPU time is owed, such as a new one, can get it.
            let is_crowded = authors > usize::from(left);
            if is_crowded { share } else { left.min(share + 1) }
        }
    };
    needs.iter().map(|need| part(cores_of(need), need)).collect()
}

/// Returns the number of chunks that fit into `memory_bytes` of memory at the same time. Each chunk
/// may use `limit` bytes. At least one chunk runs, with all of the memory.
fn fitting_chunks(memory_bytes: u64, limit: u64) -> u16 {
    memory_bytes.checked_div(limit).unwrap_or(u64::MAX).clamp(1, u16::MAX.into()) as u16
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the need of a job. The author 0 is this node's user.
    fn need(author: u8, chunks: u32, fitting: u16) -> Need {
        let author = (author > 0).then_some(AuthorId([author; 32]));
        Need { author, chunks, fitting, is_over: false, has_steps: false }
    }

    #[test]
    fn other_authors_share_the_cores_equally() {
        let needs = [need(1, 0, 100), need(1, 50, 100), need(2, 9, 100), need(3, 9, 2)];
        let equal = BTreeMap::new();
        assert_eq!(shares(12, 0, &needs, &equal), [3, 3, 5, 2]);
        let crowded = [1, 2, 3].map(|author| need(author, 9, 100));
        assert_eq!(shares(2, 0, &crowded, &equal), [1, 1, 1]);
        assert_eq!(shares(0, 0, &needs, &equal), [0; 4]);
    }

    #[test]
    fn a_job_whose_author_only_has_to_collect_the_results_takes_no_cores_from_others() {
        let over = || Need { is_over: true, ..need(1, 0, 100) };
        assert_eq!(shares(8, 0, &[over(), need(2, 9, 100)], &BTreeMap::new()), [5, 8]);
        assert_eq!(shares(8, 0, &[over()], &BTreeMap::new()), [8]);
    }

    #[test]
    fn an_author_with_a_high_weight_gets_more_cores() {
        let needs = [need(1, 9, 100), need(2, 9, 100)];
        let weights = [(1, 900), (2, 100)].map(|(author, weight)| (AuthorId([author; 32]), weight));
        assert_eq!(shares(2, 0, &needs, &weights.into()), [2, 2]);
        assert_eq!(shares(20, 0, &needs, &weights.into()), [19, 3]);
    }

    #[test]
    fn this_nodes_user_gets_all_cores_for_which_there_are_chunks() {
        let beside = |own| {
            let needs = [own, need(0, 0, 100), need(1, 9, 100), need(2, 9, 100)];
            shares(8, 0, &needs, &BTreeMap::new())
        };
        assert_eq!(beside(need(0, 1_000, 100)), [8, 8, 0, 0]);
        assert_eq!(beside(need(0, 2, 100)), [8, 8, 4, 4]);
        assert_eq!(beside(need(0, 1_000, 4)), [4, 8, 3, 3], "no more fit into memory");
        assert_eq!(beside(need(0, 0, 100)), [8, 8, 5, 5]);
    }

    #[test]
    fn only_this_nodes_user_gets_claimed_cores() {
        let beside = |lent, claimed, chunks| {
            shares(lent, claimed, &[need(0, chunks, 100), need(1, 9, 100)], &BTreeMap::new())
        };
        assert_eq!([beside(0, 8, 9), beside(0, 8, 0)], [[8, 0], [8, 0]]);
        assert_eq!([beside(3, 8, 9), beside(3, 8, 1), beside(3, 8, 0)], [[8, 0], [8, 2], [8, 3]]);
        assert_eq!(beside(3, 2, 9), [3, 0]);
    }
}
