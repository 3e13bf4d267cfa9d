//! Form of a program in which a browser gives the same outputs as this crate's engine, or fails.
//!
//! Three things are up to a browser. It may refuse memory that the job's limit allows, and the program
//! could go on: such a refusal becomes a trap, and the node then runs the chunk. It chooses the
//! results of relaxed vector instructions: they become the strict ones that this engine uses. And it
//! may round twice in a multiply-add, which has no strict form: the program gets a test for that.

use essaim_wasi::{Input, PAGE_BYTES};
use wasm_encoder::{
    BlockType, CodeSection, Encode, ExportKind, Function, Instruction, MemorySection, MemoryType,
    Module, RawSection, SectionId,
};
use wasmparser::{BinaryReaderError, FunctionBody, Operator, Parser, Payload, TypeRef};

use crate::error::bounded;
use crate::module::{leb128, part, to_binary};

/// Encoding of the type of the added functions, `(func (param i32) (result i32))`.
const ADDED_TYPE: [u8; 5] = [0x60, 1, 0x7f, 1, 0x7f];
/// Name of the added function that returns 1 for the argument 1 if the browser can run the program.
const TEST: &str = "essaim_is_faithful";

/// Reason why browsers cannot run a program faithfully.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BrowserError {
    /// The results of relaxed dot products depend on the processor in a browser.
    #[error("the program has relaxed dot products, whose results differ between devices")]
    RelaxedDot,
    /// Browsers have other limits on tables.
    #[error("the program lets a table grow, for which browsers have other limits")]
    TableGrowth,
    /// The program cannot be read.
    #[error("the program cannot be read: {0}")]
    Unreadable(String),
}

impl From<BinaryReaderError> for BrowserError {
    fn from(error: BinaryReaderError) -> BrowserError {
        BrowserError::Unreadable(bounded(error))
    }
}

/// Returns a program as a browser runs it for a job whose chunks may use `memory_bytes`. The
/// engine must have accepted the program.
///
/// # Errors
/// Returns an error if the program could give other outputs in a browser.
pub fn for_browsers(program: &Input, memory_bytes: u64) -> Result<Vec<u8>, BrowserError> {
    let bytes = program.bytes().map_err(|error| BrowserError::Unreadable(bounded(error)))?;
    let binary = to_binary(&bytes).map_err(|error| BrowserError::Unreadable(bounded(error)))?;
    let mut module = Module::new();
    let mut code = CodeSection::new();
    // The two added functions and their type come last, so all numbers stay valid.
    let mut types = 0;
    let mut functions = 0;
    let mut bodies = 0;
    let mut most_pages = None;
    let mut has_multiply_add = false;
    for payload in Parser::new(0).parse_all(&binary) {
        match payload? {
            Payload::TypeSection(all) => {
                types = all.count();
                let data = extended(part(&binary, all.range()), &[&ADDED_TYPE]);
                module.section(&RawSection { id: SectionId::Type.into(), data: &data });
            }
            Payload::ImportSection(all) => {
                let data = part(&binary, all.range());
                module.section(&RawSection { id: SectionId::Import.into(), data });
                for import in all.into_imports() {
                    functions += u32::from(matches!(import?.ty, TypeRef::Func(_)));
                }
            }
            Payload::FunctionSection(all) => {
                functions += all.count();
                let mut entry = Vec::new();
                types.encode(&mut entry);
                let data = extended(part(&binary, all.range()), &[&entry, &entry]);
                module.section(&RawSection { id: SectionId::Function.into(), data: &data });
            }
            Payload::ExportSection(all) => {
                let mut entry = Vec::new();
                TEST.encode(&mut entry);
                ExportKind::Func.encode(&mut entry);
                (functions + 1).encode(&mut entry);
                let data = extended(part(&binary, all.range()), &[&entry]);
                module.section(&RawSection { id: SectionId::Export.into(), data: &data });
            }
            Payload::MemorySection(all) => {
                let mut memories = MemorySection::new();
                for memory in all {
                    let memory = memory?;
                    let most = memory.maximum.unwrap_or(u64::MAX).min(memory_bytes / PAGE_BYTES);
                    memories.memory(MemoryType {
                        minimum: memory.initial,
                        maximum: Some(most.max(memory.initial)),
                        memory64: false,
                        shared: false,
                        page_size_log2: None,
                    });
                    most_pages = Some(most);
                }
                module.section(&memories);
            }
            Payload::CodeSectionStart { count, .. } => bodies = count,
            Payload::CodeSectionEntry(body) => {
                code.raw(&rewritten(&binary, &body, functions, &mut has_multiply_add)?);
                if code.len() == bodies {
                    code.function(&grow(most_pages)).function(&test(has_multiply_add));
                    module.section(&code);
                }
            }
            Payload::CustomSection(_) => {}
            other => {
                if let Some((id, range)) = other.as_section() {
                    module.section(&RawSection { id, data: part(&binary, range) });
                }
            }
        }
    }
    Ok(module.finish())
}

/// Returns the content of a section that is a list, with further entries.
fn extended(section: &[u8], added: &[&[u8]]) -> Vec<u8> {
    let (count, entries) = leb128(section).unwrap_or_default();
    let mut data = Vec::new();
    (count + added.len()).encode(&mut data);
    [&data, entries, &added.concat()].concat()
}

/// Returns the body of a function with the instructions that browsers need. `grow` is the number of
/// the function [`grow`].
fn rewritten(
    binary: &[u8],
    body: &FunctionBody<'_>,
    grow: u32,
    has_multiply_add: &mut bool,
) -> Result<Vec<u8>, BrowserError> {
    use {Instruction as New, Operator as Old};
    let mut operators = body.get_operators_reader()?;
    let mut copied = body.range().start;
    let mut bytes = Vec::with_capacity(body.as_bytes().len());
    while !operators.eof() {
        let (operator, at) = operators.read_with_offset()?;
        let replacement = match operator {
            Old::MemoryGrow { .. } => New::Call(grow),
            // The deterministic profile of the specification of WebAssembly 3.0.
            Old::I8x16RelaxedSwizzle => New::I8x16Swizzle,
            Old::I32x4RelaxedTruncF32x4S => New::I32x4TruncSatF32x4S,
            Old::I32x4RelaxedTruncF32x4U => New::I32x4TruncSatF32x4U,
            Old::I32x4RelaxedTruncF64x2SZero => New::I32x4TruncSatF64x2SZero,
            Old::I32x4RelaxedTruncF64x2UZero => New::I32x4TruncSatF64x2UZero,
            Old::I8x16RelaxedLaneselect
            | Old::I16x8RelaxedLaneselect
            | Old::I32x4RelaxedLaneselect
            | Old::I64x2RelaxedLaneselect => New::V128Bitselect,
            Old::F32x4RelaxedMin => New::F32x4Min,
            Old::F32x4RelaxedMax => New::F32x4Max,
            Old::F64x2RelaxedMin => New::F64x2Min,
            Old::F64x2RelaxedMax => New::F64x2Max,
            Old::I16x8RelaxedQ15mulrS => New::I16x8Q15MulrSatS,
            Old::F32x4RelaxedMadd
            | Old::F32x4RelaxedNmadd
            | Old::F64x2RelaxedMadd
            | Old::F64x2RelaxedNmadd => {
                *has_multiply_add = true;
                continue;
            }
            Old::I16x8RelaxedDotI8x16I7x16S | Old::I32x4RelaxedDotI8x16I7x16AddS => {
                return Err(BrowserError::RelaxedDot);
            }
            Old::TableGrow { .. } => return Err(BrowserError::TableGrowth),
            _ => continue,
        };
        bytes.extend_from_slice(part(binary, copied..at));
        replacement.encode(&mut bytes);
        copied = operators.original_position();
    }
    bytes.extend_from_slice(part(binary, copied..body.range().end));
    Ok(bytes)
}

/// Returns the function that replaces `memory.grow`. It returns -1 only beyond `most_pages`, as the
/// engine does, and traps at any other refusal.
fn grow(most_pages: Option<u64>) -> Function {
    let mut function = Function::new([]);
    let mut code = function.instructions();
    if let Some(most) = most_pages {
        code.local_get(0).i64_extend_i32_u().memory_size(0).i64_extend_i32_u().i64_add();
        code.i64_const(most as i64).i64_gt_u().if_(BlockType::Empty).i32_const(-1).return_().end();
        code.local_get(0).memory_grow(0).local_tee(0).i32_const(-1).i32_ne();
        code.if_(BlockType::Empty).local_get(0).return_().end();
    }
    code.unreachable().end();
    function
}

/// Returns the function [`TEST`]. With one rounding, (1 + e)² - (1 + 2e) is not 0 for the smallest e.
fn test(has_multiply_add: bool) -> Function {
    let mut function = Function::new([]);
    let mut code = function.instructions();
    if has_multiply_add {
        let one = 1_f32.to_bits() as i32;
        for bits in [one, one, (one + 1) | i32::MIN] {
            code.i32_const(bits).local_get(0).i32_add().i32x4_splat();
        }
        code.f32x4_relaxed_madd().i32x4_all_true().end();
    } else {
        code.i32_const(1).end();
    }
    function
}

#[cfg(test)]
mod tests {
    use wasmtime::{Engine, Instance, Module, Store, StoreLimits, StoreLimitsBuilder};

    use super::*;

    /// Calls a function of the converted `text` in an engine that has `pages` pages of memory, and
    /// uses the fastest form of relaxed instructions, as a browser does. The job allows five pages.
    fn call(text: &str, pages: usize, name: &str, argument: i32) -> Option<i32> {
        let engine = Engine::default();
        let program = Input::from(text.to_owned());
        let module = Module::new(&engine, for_browsers(&program, 5 * PAGE_BYTES).unwrap()).unwrap();
        let limits = StoreLimitsBuilder::new().memory_size(pages << 16).build();
        let mut store = Store::<StoreLimits>::new(&engine, limits);
        store.limiter(|limits| limits);
        let instance = Instance::new(&mut store, &module, &[]).unwrap();
        let function = instance.get_typed_func::<i32, i32>(&mut store, name).unwrap();
        function.call(&mut store, argument).ok()
    }

    fn with(instruction: &str) -> String {
        let rest = r#"(memory 2) (table 1 funcref) (data (i32.const 0) "bees")"#;
        format!(r#"(module {rest} (func (export "f") (param i32) (result i32) {instruction}))"#)
    }

    #[test]
    fn only_the_jobs_limit_refuses_memory_and_a_lack_of_it_is_a_trap() {
        let text = with("(memory.grow (local.get 0))");
        let grown = |has, wanted| call(&text, has, "f", wanted);
        assert_eq!([grown(9, 3), grown(9, 4), grown(9, -1)], [Some(2), Some(-1), Some(-1)]);
        assert_eq!([grown(4, 2), grown(4, 3), grown(4, 4)], [Some(2), None, Some(-1)]);
    }

    #[test]
    fn relaxed_instructions_have_the_results_of_the_strict_ones() {
        let nan = "(f32x4.splat (f32.reinterpret_i32 (local.get 0)))";
        let text = with(&format!("(i32x4.extract_lane 0 (i32x4.relaxed_trunc_f32x4_s {nan}))"));
        assert_eq!(call(&text, 9, "f", -1), Some(0), "x86 would return the lowest integer");
        assert_eq!(call(&text, 9, TEST, 1), Some(1));
        let text = with(&format!("(v128.any_true (f32x4.relaxed_madd {nan} {nan} {nan}))"));
        assert_eq!(call(&text, 9, TEST, 1), Some(1), "this processor rounds once");
    }

    #[test]
    fn instructions_without_a_faithful_form_are_refused() {
        let refusal = |instruction: &str| for_browsers(&with(instruction).into(), 1 << 20).err();
        let zero = "(v128.const i64x2 0 0)";
        let dot = format!("(v128.any_true (i16x8.relaxed_dot_i8x16_i7x16_s {zero} {zero}))");
        assert_eq!(refusal(&dot), Some(BrowserError::RelaxedDot));
        let growth = "(table.grow (ref.null func) (i32.const 1))";
        assert_eq!(refusal(growth), Some(BrowserError::TableGrowth));
    }
}
