//! Connects the functions of WASI preview 1 to programs that run in wasmtime.

use essaim_wasi::{Breach, Guest, WASI, calls};
use wasmtime::{Caller, Extern, Linker};

use crate::limits::Hosted;

/// Returns a linker with every function that a program may import.
pub(crate) fn linker(engine: &wasmtime::Engine) -> wasmtime::Result<Linker<Hosted>> {
    let mut linker = Linker::new(engine);
    macro_rules! offer {
        (
            with_memory { $($name:ident($($argument:ident: $type:ty),*);)* }
            without_memory { $($plain:ident($($parameter:ident: $kind:ty),*);)* }
        ) => {
            $(linker.func_wrap(WASI, stringify!($name), |mut caller: Caller<'_, Hosted>, $($argument: $type),*| {
                let (mut memory, guest) = of_caller(&mut caller)?;
                wasmtime::Result::Ok(calls::number_of(calls::$name(&mut memory, guest, $($argument),*)?))
            })?;)*
            $(linker.func_wrap(WASI, stringify!($plain), |mut caller: Caller<'_, Hosted>, $($parameter: $kind),*| {
                wasmtime::Result::Ok(calls::number_of(calls::$plain(&mut caller.data_mut().0, $($parameter),*)?))
            })?;)*
        };
    }
    essaim_wasi::functions!(offer);
    linker.func_wrap(WASI, "proc_exit", |status: i32| -> wasmtime::Result<()> {
        Err(Breach::Exit(status).into())
    })?;
    Ok(linker)
}

/// Returns the memory and the state of the program that called a host function.
fn of_caller<'a>(
    caller: &'a mut Caller<'_, Hosted>,
) -> wasmtime::Result<(&'a mut [u8], &'a mut Guest)> {
    let Some(Extern::Memory(memory)) = caller.get_export("memory") else {
        return Err(wasmtime::Error::msg("the program exports no memory named `memory`"));
    };
    let (memory, Hosted(guest)) = memory.data_and_store_mut(caller);
    Ok((memory, guest))
}
