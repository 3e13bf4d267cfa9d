//! Steps that are left to other machines. They are the chunks of an ordinary job, which needs no author, and whose results
//! its members keep.

use std::io::Read;

use essaim_jobs::Halt;
use essaim_jobs::step::Step;
use essaim_node::NewJob;
use essaim_service::report::{Error, Reporter};
use essaim_service::{Continuing, Service, blocking};
use essaim_view::journal::JournaledRun;
use essaim_view::survey::Survey;

use super::Exec;
use crate::command::{self, Packing};
use crate::follow::Followed;
use crate::handle::Run;
use crate::lanes::Jobs;
use crate::output::check_destination;
use crate::remembered::Remembered;

impl Exec {
    /// Submits the step as a job of its own. The run ends once peers have taken that over.
    ///
    /// # Errors
    /// Returns an error if the step is WebAssembly, or if its files cannot be read or stored.
    pub async fn detach(&self, service: &Service, stdin: &mut dyn Read) -> Result<Run, Error> {
        let (mut work, _) = blocking(|| self.job(&service.home(), stdin))?;
        work.description.argv = self.options.args.clone();
        if let Some(survey) = self.survey()? {
            let run = self.begin(service, &survey, &mut work)?;
            self.pack(service, &survey, &run, &[], &mut work)?;
        }
        self.leave(service, work, self.step()).await
    }

    /// Begins the run of a job.
    pub(super) fn begin(
        &self,
        service: &Service,
        survey: &Survey,
        work: &mut NewJob,
    ) -> Result<JournaledRun, Error> {
        let id = command::new_id();
        if let Some(job) = work.description.program.native_mut() {
            job.run = Some(id);
        }
        command::begin(service.home().dir(), id, survey)
    }

    /// Adds the files of a run to its job. `lines` are the scripts of its single commands.
    pub(super) fn pack(
        &self,
        service: &Service,
        survey: &Survey,
        run: &JournaledRun,
        lines: &[&str],
        work: &mut NewJob,
    ) -> Result<(), Error> {
        let reporter = &self.reporter;
        let home = service.home();
        let packing = Packing { home: home.dir(), run, survey, lines, reporter };
        blocking(|| packing.add_to(&mut work.description, &mut work.draft))
    }

    /// Submits a job whose chunks run as `step` does.
    pub(super) async fn leave(
        &self,
        service: &Service,
        mut work: NewJob,
        step: Step,
    ) -> Result<Run, Error> {
        let Some(native) = work.description.program.native_mut() else {
            let hint = "start it with `essaim run --detach`";
            return Err(Error::new("a step of WebAssembly cannot be detached", hint).wrong_use());
        };
        if !native.step.insert(Step { argv: Vec::new(), ..step }).fits_manifest() {
            let message = "a detached step has too many outputs";
            return Err(Error::new(message, "name a folder instead").wrong_use());
        }
        let landing = self
            .landing
            .anchored()
            .map_err(|error| Error::of(&error, "change to a folder that exists"))?;
        check_destination(&self.options.output, self.options.output.appends_log)?;
        let mut notes = Remembered::default().with_output(&self.options.output);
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
