//! Empty library. Only its build script matters.
#![no_std]
