//! Batch of a client that runs as here: its interpreter ends with it, and its changes come home.

use std::path::Path;

use essaim_jobs::output::STDERR_BYTES;
use essaim_jobs::{BlobId, printable};
use essaim_run::{Survey, Trace};
use essaim_store::SealedOutput;
use serde_json::{Value, json};

use super::followed::unread;
use super::frames::HereRequest;
use crate::fail::Fail;

/// Run of a batch.
pub struct Here {
    trace: Trace,
}

impl Here {
    /// Begins the run of the interpreter `program` in the home folder of a node.
    pub fn begin(home: &Path, program: &str, request: &HereRequest) -> Result<Here, Fail> {
        let folder = request.folder.canonicalize().map_err(|error| {
            Fail::new(
                format!("cannot find the working folder: {error}"),
                "change to one that exists",
            )
        })?;
        let variables = request.variables.iter().map(|(name, value)| (name.into(), value.into()));
        let survey = Survey {
            folder,
            variables: variables.collect(),
            words: vec![program.to_owned()],
            served: request.served.clone(),
            software: request.read.clone(),
            is_elsewhere: false,
        };
        Ok(Here { trace: Trace::begin(home, &survey)? })
    }

    /// Returns the identifier by which the node knows the run.
    pub fn id(&self) -> BlobId {
        self.trace.id()
    }

    /// Returns false if the interpreter of the batch has failed, and then adds the `fields` of a failure. Blocks.
    pub fn end(self, output: &SealedOutput, fields: &mut Value) -> Result<bool, Fail> {
        let (status, errors) =
            output.ending().map_err(unread)?.ok_or_else(|| unread("it has no status"))?;
        if status != 0 {
            let start = errors.len().saturating_sub(STDERR_BYTES as u64);
            let errors = errors.read(start, STDERR_BYTES).map_err(unread)?;
            let errors = printable(&String::from_utf8_lossy(&errors));
            let message = format!("the program has exited with status {status}\n{errors}");
            fields["message"] = json!(message.trim_end());
            fields["limit"] = Value::Null;
        }
        Ok(status == 0)
    }
}
