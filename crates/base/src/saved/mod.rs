//! Files as people save them: compressed, in any encoding, with any line ends, or as tables. Lists,
//! settings, keys and inputs are all read through this module.

pub mod doubt;
pub mod format;
pub mod heading;
pub mod packing;
pub mod table;
pub mod text;
pub mod whole;
