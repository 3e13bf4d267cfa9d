//! Wrapper for a job's function, which may return a value or a `Result`.

use std::fmt::{self, Display};

use crate::failure::Failure;

/// Function written by the author of a job, such as the map function.
pub struct Step<I, Given>(Box<dyn Fn(I) -> Given>);

/// Function that returns a value or a [`Failure`].
pub type Fallible<I, O> = Box<dyn Fn(I) -> Result<O, Failure>>;

impl<I: 'static, Given: 'static> Step<I, Given> {
    /// Wraps a function written by the job's author.
    pub fn new(f: impl Fn(I) -> Given + 'static) -> Self {
        Self(Box::new(f))
    }
}

/// Converts a function that returns a plain value into one that returns a `Result`.
///
/// A Rust trait cannot express "any type except `Result`". But a method of a type takes precedence
/// over a trait's method of the same name. Therefore [`main!`](crate::main!) calls `into_fallible`:
/// for a function that returns a `Result` this is the method of [`Step`], and for all others the
/// method of this trait.
pub trait IntoFallible<I, O> {
    /// Turns the function into one that returns a `Result` but never fails.
    fn into_fallible(self) -> Fallible<I, O>;
}

impl<I: 'static, O: 'static> IntoFallible<I, O> for Step<I, O> {
    fn into_fallible(self) -> Fallible<I, O> {
        Box::new(move |input| Ok((self.0)(input)))
    }
}

impl<I: 'static, O: 'static, E: 'static> Step<I, Result<O, E>> {
    /// Converts the errors of the function to the type `Failure`.
    pub fn into_fallible(self) -> Fallible<I, O>
    where
        E: Display,
    {
        Box::new(move |input| (self.0)(input).map_err(Failure::author))
    }
}

impl<I, Given> fmt::Debug for Step<I, Given> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Step").finish_non_exhaustive()
    }
}
