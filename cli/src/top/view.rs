//! State of the screen of `essaim top`, and the keys that change it.

use essaim_jobs::JobId;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyEventKind, KeyModifiers};

use super::model::{Job, Model};

/// Data shown by `essaim top`, and the job selected by the user.
#[derive(Debug)]
pub struct View {
    pub model: Model,
    /// Identifier of the selected job; `None` selects the first job.
    selected: Option<JobId>,
    /// True if the help window is open.
    pub help: bool,
}

impl View {
    pub fn new(model: Model) -> View {
        View { model, selected: None, help: false }
    }

    /// Returns the position of the selected job in the list.
    pub fn position(&self) -> usize {
        let is_selected = |job: &Job| self.selected == Some(job.snapshot.job);
        self.model.jobs.iter().position(is_selected).unwrap_or(0)
    }

    /// Returns the selected job.
    pub fn job(&self) -> Option<&Job> {
        self.model.jobs.get(self.position())
    }

    /// Handles a key press. Returns true if the key quits the view.
    pub fn press(&mut self, key: KeyEvent) -> bool {
        if key.kind == KeyEventKind::Release {
            return false;
        }
        match key.code {
            KeyCode::Char('c') if key.modifiers.contains(KeyModifiers::CONTROL) => return true,
            KeyCode::Char('q') => return true,
            KeyCode::Esc if !self.help => return true,
            KeyCode::Esc => self.help = false,
            KeyCode::Char('?' | 'h') => self.help = !self.help,
            KeyCode::Up | KeyCode::Char('k') => self.select(self.position().saturating_sub(1)),
            KeyCode::Down | KeyCode::Char('j') => self.select(self.position() + 1),
            _ => {}
        }
        false
    }

    /// Selects the job at `position`, if there is one.
    fn select(&mut self, position: usize) {
        if let Some(job) = self.model.jobs.get(position) {
            self.selected = Some(job.snapshot.job);
        }
    }
}

#[cfg(test)]
mod tests {
    use essaim_node::JobSnapshot;

    use super::*;

    fn jobs(names: &[&str]) -> Model {
        let job = |name: &&str| Job {
            snapshot: JobSnapshot { job: JobId([name.as_bytes()[0]; 32]), ..Default::default() },
            ..Job::default()
        };
        Model { jobs: names.iter().map(job).collect(), ..Model::default() }
    }

    #[test]
    fn a_job_remains_selected_while_others_come_and_go() {
        let mut view = View::new(jobs(&["a", "b", "c"]));
        assert!(!view.press(KeyCode::Down.into()));
        assert_eq!(view.position(), 1);
        view.model = jobs(&["0", "a", "b", "c"]);
        assert_eq!(view.position(), 2);
        view.press(KeyCode::Down.into());
        view.press(KeyCode::Down.into());
        assert_eq!(view.position(), 3, "there is nothing below the last");
        view.model = jobs(&["a", "b"]);
        assert_eq!(view.position(), 0, "a finished job is not shown");
    }

    #[test]
    fn escape_closes_the_help_first_and_then_the_view() {
        let mut view = View::new(jobs(&[]));
        view.press(KeyCode::Char('?').into());
        assert!(view.help && !view.press(KeyCode::Esc.into()));
        assert!(!view.help && view.press(KeyCode::Esc.into()));
        assert!(view.press(KeyEvent::new(KeyCode::Char('c'), KeyModifiers::CONTROL)));
    }
}
