//! Readers of the forms that earlier releases wrote. Each converts an old form into today's, so no
//! other code needs to know it. `docs/compatibility.md` lists the forms.
//!
//! An old form uses today's type for a part that has not changed. The homes in
//! `tests/compatibility` reveal a change of such a type.

mod failure;
pub mod manifest_2;

pub use failure::failure;
