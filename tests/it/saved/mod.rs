//! Tests of inputs, lists and settings in the forms in which people save them.

mod dividing;
mod formats;
mod hints;
mod lists;
mod settings;
mod tables;
