//! Steps that are left to other machines. They are the chunks of an ordinary job, which needs no author, and whose results
//! its members keep.

use std::io::Read;

use essaim_jobs::Halt;
use essaim_jobs::step::Step;
use essaim_node::NewJob;
use essaim_service::report::{Error, Reporter};
use essaim_service::{Continuing, Service, blocking};
use essaim_view::journal::JournaledRun;

use super::Exec;
use crate::as_here;
use crate::follow::Followed;
use crate::handle::Run;
use crate::lanes::Jobs;
use crate::remembered::Remembered;

impl Exec {
    /// Submits the step as a job of its own. The run ends once peers have taken that over.
    ///
    /// # Errors
    /// Returns an error if the step is WebAssembly, or if its files cannot be read or stored.
    pub async fn detach(&self, service: &Service, stdin: &mut dyn Read) -> Result<Run, Error> {
        let (mut work, _) = blocking(|| self.job(&service.home(), stdin))?;
        work.description.argv = self.options.args.clone();
        let journal =
            self.survey()?.map(|survey| self.begin(service, &survey, &mut work)).transpose()?;
        self.leave(service, work, self.step(), journal).await
    }

    /// Begins the run of a job with `--as-here`.
    pub(super) fn begin(
        &self,
        service: &Service,
        survey: &essaim_view::survey::Survey,
        work: &mut NewJob,
    ) -> Result<JournaledRun, Error> {
        let id = as_here::new_id();
        if let Some(job) = work.description.program.as_here_mut() {
            job.run = Some(id);
        }
        as_here::begin(service.home().dir(), id, survey)
    }

    /// Submits a job whose chunks run as `step` does, with the files that its `journal` grants.
    pub(super) async fn leave(
        &self,
        service: &Service,
        mut work: NewJob,
        step: Step,
        journal: Option<JournaledRun>,
    ) -> Result<Run, Error> {
        let Some(native) = work.description.program.native_mut() else {
            let hint = "start it with `essaim run --detach`";
            return Err(Error::new("a step of WebAssembly cannot be detached", hint).wrong_use());
        };
        if !native.step.insert(Step { argv: Vec::new(), ..step }).fits_manifest() {
            let message = "a detached step has too many outputs";
            return Err(Error::new(message, "name a folder instead").wrong_use());
        }
        if let Some(job) = &mut native.as_here {
            job.has_pack = journal.is_some();
        }
        if let Some(journal) = &journal {
            let pack = || as_here::pack(journal, &self.software, &mut work.draft, &self.reporter);
            work.description.data.extend(blocking(pack)?);
        }
        let landing = self
            .landing
            .anchored()
            .map_err(|error| Error::of(&error, "change to a folder that exists"))?;
        let mut notes = Remembered::default();
        notes.landing = serde_json::to_value(landing).ok();
        work.draft.set_notes(notes.encode());
        work.description.name.clone_from(&self.landing.name);
        work.description.options.halt = Halt::Never;
        let job = service.open(work, Continuing::Never).await?;
        let (jobs, _) = Jobs::new(service, Reporter::default());
        let followed = Followed::new(job, jobs, None, self.reporter.clone());
        Ok(Followed { keeps: true, detaches: true, ..followed }.spawn(service))
    }
}
