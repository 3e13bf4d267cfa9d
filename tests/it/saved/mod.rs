//! Tests of inputs, lists and settings in the forms in which people save them.

mod braces;
mod dividing;
mod formats;
mod generated;
mod headings;
mod hints;
mod lists;
mod outputs;
mod settings;
mod tables;
