//! Owners and access lists of files and pipes. Accounts are known by their security identifiers
//! (SID), as text.

use std::ffi::c_void;
use std::io;
use std::os::windows::io::{AsRawHandle, BorrowedHandle};
use std::ptr::{null, null_mut};
use std::sync::LazyLock;

use windows_sys::Win32::Foundation::{GENERIC_ALL, GENERIC_WRITE, LocalFree};
use windows_sys::Win32::Security::Authorization::{
    ConvertSidToStringSidW, ConvertStringSecurityDescriptorToSecurityDescriptorW, GetSecurityInfo,
    SDDL_REVISION_1, SE_FILE_OBJECT, SE_KERNEL_OBJECT, SetSecurityInfo,
};
use windows_sys::Win32::Security::{
    ACCESS_ALLOWED_ACE, DACL_SECURITY_INFORMATION, GetAce, GetSecurityDescriptorDacl,
    GetTokenInformation, OWNER_SECURITY_INFORMATION, PROTECTED_DACL_SECURITY_INFORMATION, PSID,
    SECURITY_ATTRIBUTES, SetKernelObjectSecurity, TOKEN_INFORMATION_CLASS, TOKEN_QUERY, TOKEN_USER,
    TokenElevation, TokenUser,
};
use windows_sys::Win32::Storage::FileSystem::{
    FILE_APPEND_DATA, FILE_WRITE_DATA, WRITE_DAC, WRITE_OWNER,
};
use windows_sys::Win32::System::SystemServices::ACCESS_ALLOWED_ACE_TYPE;
use windows_sys::Win32::System::Threading::{GetCurrentProcess, OpenProcessToken};

use super::{check, owned, wide};

/// The system, the administrators, and two names for the owner of a file. They have access to
/// everything in any case, like root.
const TRUSTED: [&str; 4] = ["S-1-5-18", "S-1-5-32-544", "S-1-3-0", "S-1-3-4"];
/// Everybody.
const EVERYONE: &str = "S-1-1-0";
/// Rights by which an account can change a file.
const WRITING: u32 =
    GENERIC_ALL | GENERIC_WRITE | FILE_WRITE_DATA | FILE_APPEND_DATA | WRITE_DAC | WRITE_OWNER;

/// Memory that a function of the system has allocated.
#[derive(Debug)]
struct Allocated(*mut c_void);

// SAFETY: the memory belongs to this value, and never changes.
unsafe impl Send for Allocated {}
// SAFETY: as above.
unsafe impl Sync for Allocated {}

impl Drop for Allocated {
    fn drop(&mut self) {
        // SAFETY: nothing else frees the memory.
        unsafe { LocalFree(self.0) };
    }
}

/// Returns the text of a valid identifier.
unsafe fn text(account: PSID) -> io::Result<String> {
    let mut units = null_mut();
    // SAFETY: the call returns a text that ends with a zero.
    unsafe {
        check(ConvertSidToStringSidW(account, &raw mut units))?;
        let _allocated = Allocated(units.cast());
        let len = (0..).take_while(|at| *units.add(*at) != 0).count();
        Ok(String::from_utf16_lossy(std::slice::from_raw_parts(units, len)))
    }
}

/// Passes a fact about the account of this process to `read`.
fn of_token<T>(fact: TOKEN_INFORMATION_CLASS, bytes: u32, read: fn(&[u64]) -> T) -> io::Result<T> {
    let mut token = null_mut();
    let mut words = vec![0_u64; bytes as usize];
    let mut len = 0;
    // SAFETY: the calls write only to the given variables, and at most `bytes` bytes to `words`.
    unsafe {
        check(OpenProcessToken(GetCurrentProcess(), TOKEN_QUERY, &raw mut token))?;
        let token = owned(token)?;
        let into = words.as_mut_ptr().cast();
        check(GetTokenInformation(token.as_raw_handle(), fact, into, bytes, &raw mut len))?;
    }
    Ok(read(&words))
}

/// Returns the user of this process. If the system does not tell, the text is empty, and no access
/// list can be made.
pub(super) fn user() -> &'static str {
    // SAFETY: the system has written this structure, and the identifier behind it.
    let read = |words: &[u64]| unsafe { text((*words.as_ptr().cast::<TOKEN_USER>()).User.Sid) };
    static USER: std::sync::OnceLock<String> = std::sync::OnceLock::new();
    USER.get_or_init(|| of_token(TokenUser, 256, read).flatten().unwrap_or_default())
}

/// True if this process runs with the rights of an administrator.
pub(super) fn is_elevated() -> bool {
    static IS: LazyLock<bool> =
        LazyLock::new(|| of_token(TokenElevation, 4, |words| words[0] != 0).unwrap_or(false));
    *IS
}

/// True if an account is this user, or has access to everything.
pub(super) fn is_trusted(account: &str) -> bool {
    account == user() || TRUSTED.contains(&account)
}

/// Owner and access list for a new file or pipe.
#[derive(Debug)]
pub(super) struct Descriptor(Allocated);

impl Descriptor {
    /// Returns the descriptor of a pipe that only this user can open.
    pub(super) fn of_pipe() -> io::Result<Descriptor> {
        Descriptor::parse(&format!("O:{0}D:P(A;;GA;;;{0})", user()))
    }

    /// Returns the descriptor of a file or folder for this user and the system. A folder passes it
    /// on to all that it contains, and inherits nothing.
    pub(super) fn of_file(is_folder: bool) -> io::Result<Descriptor> {
        let passed = if is_folder { "OICI" } else { "" };
        Descriptor::parse(&format!("D:P(A;{passed};FA;;;{})(A;{passed};FA;;;SY)", user()))
    }

    /// Converts a text in the security descriptor definition language.
    fn parse(text: &str) -> io::Result<Descriptor> {
        let text = wide(text);
        let mut parsed = null_mut();
        // SAFETY: the text ends with a zero, and the call writes only to `parsed`.
        check(unsafe {
            ConvertStringSecurityDescriptorToSecurityDescriptorW(
                text.as_ptr(),
                SDDL_REVISION_1,
                &raw mut parsed,
                null_mut(),
            )
        })?;
        Ok(Descriptor(Allocated(parsed)))
    }

    /// Returns the argument for functions that create something. It is valid while `self` is.
    pub(super) fn attributes(&self) -> SECURITY_ATTRIBUTES {
        let len = size_of::<SECURITY_ATTRIBUTES>() as u32;
        SECURITY_ATTRIBUTES { nLength: len, lpSecurityDescriptor: self.0.0, bInheritHandle: 0 }
    }

    /// Replaces the access list of a file or folder that is open with the right to do so.
    pub(super) fn apply(&self, file: BorrowedHandle<'_>) -> io::Result<()> {
        let mut list = null_mut();
        let mut flags = [0; 2];
        let [is_present, is_default] = &mut flags;
        let what = DACL_SECURITY_INFORMATION | PROTECTED_DACL_SECURITY_INFORMATION;
        let file = file.as_raw_handle();
        let none = null_mut();
        // SAFETY: the list is a part of this descriptor.
        unsafe {
            check(GetSecurityDescriptorDacl(self.0.0, is_present, &raw mut list, is_default))?;
            // This passes the list on to the files of a folder. Wine adds that of the parent to it.
            of_number(SetSecurityInfo(file, SE_FILE_OBJECT, what, none, none, list, null()))?;
            check(SetKernelObjectSecurity(file, DACL_SECURITY_INFORMATION, self.0.0))
        }
    }
}

fn of_number(error: u32) -> io::Result<()> {
    if error == 0 { Ok(()) } else { Err(io::Error::from_raw_os_error(error.cast_signed())) }
}

/// Accounts that have access to a file or a pipe.
#[derive(Debug)]
pub(super) struct Access {
    /// Owner. A disk without access lists, such as a USB stick, has none.
    pub(super) owner: Option<String>,
    /// Accounts that are not trusted, each with true if it can change the file.
    pub(super) others: Vec<(String, bool)>,
}

impl Access {
    pub(super) fn of(object: BorrowedHandle<'_>) -> io::Result<Access> {
        let mut owner = null_mut();
        let mut list = null_mut();
        let mut all = null_mut();
        let what = OWNER_SECURITY_INFORMATION | DACL_SECURITY_INFORMATION;
        // SAFETY: the owner and the list are parts of `all`, which lives to the end of the block.
        // Entries of the checked type have this structure.
        unsafe {
            of_number(GetSecurityInfo(
                object.as_raw_handle(),
                SE_KERNEL_OBJECT,
                what,
                &raw mut owner,
                null_mut(),
                &raw mut list,
                null_mut(),
                &raw mut all,
            ))?;
            let _allocated = Allocated(all);
            let owner = (!owner.is_null()).then(|| text(owner)).transpose()?;
            let owner = owner.filter(|owner| owner != EVERYONE);
            if list.is_null() {
                return Ok(Access { owner, others: vec![(EVERYONE.to_owned(), true)] });
            }
            let mut others = Vec::new();
            for number in 0..(*list).AceCount {
                let mut entry = null_mut();
                check(GetAce(list, number.into(), &raw mut entry))?;
                let entry = entry.cast::<ACCESS_ALLOWED_ACE>();
                if u32::from((*entry).Header.AceType) == ACCESS_ALLOWED_ACE_TYPE {
                    let account = text((&raw mut (*entry).SidStart).cast())?;
                    let can_write = (*entry).Mask & WRITING != 0;
                    others.extend((!is_trusted(&account)).then_some((account, can_write)));
                }
            }
            Ok(Access { owner, others })
        }
    }
}
