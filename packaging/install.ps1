# Installs essaim for this user on Windows, from a folder or a web address that has the packages and their SHA256SUMS.
#
#   powershell -ExecutionPolicy Bypass -File install.ps1 [FROM [PREFIX]] [-KeepPath]
#
# FROM is by default the folder of this script. The command goes into PREFIX\bin, by default
# %LOCALAPPDATA%\Programs\essaim\bin. Without -KeepPath, this folder is added to the user's PATH.
#
# The script is for Windows PowerShell 5.1 and PowerShell 7. It must stay ASCII, because 5.1 reads it in the system's code page.
# It calls .NET for files, because many cmdlets take the brackets in a path for a wildcard.
param([string]$From, [string]$Prefix, [switch]$KeepPath)

$ErrorActionPreference = 'Stop'
$name = 'essaim-x86_64-windows'
$usage = 'install.ps1 [FOLDER_OR_ADDRESS [PREFIX]] [-KeepPath]'

function Fail([string]$Problem, [string]$Hint) { throw "$Problem`n  hint: $Hint" }

# Runs an action, and returns its output. An error of the action ends the script with the problem, its cause and the hint.
function Attempt([string]$Problem, [string]$Hint, [scriptblock]$Action) {
    try { & $Action } catch { Fail "${Problem}: $($_.Exception.GetBaseException().Message)" $Hint }
}

# .NET would resolve a relative path against the folder in which PowerShell has started.
function Resolve-FullPath([string]$Path) { $ExecutionContext.SessionState.Path.GetUnresolvedProviderPathFromPSPath($Path) }

function Receive-File([string]$File, [string]$Folder) {
    Attempt "cannot get $File from $From" 'name the folder or the address with the packages' {
        if ($From -match '^https?://') {
            # Older versions of .NET do not offer TLS 1.2 (3072) by default. Zero leaves the choice to Windows.
            if ([int][Net.ServicePointManager]::SecurityProtocol -ne 0) {
                [Net.ServicePointManager]::SecurityProtocol = [Net.ServicePointManager]::SecurityProtocol -bor 3072
            }
            (New-Object Net.WebClient).DownloadFile("$($From.TrimEnd('/'))/$File", "$Folder\$File")
        } else {
            # A copy would keep the attribute "read-only", which prevents its deletion.
            [IO.File]::WriteAllBytes("$Folder\$File", [IO.File]::ReadAllBytes("$(Resolve-FullPath $From)\$File"))
        }
    }
}

# Gets the archive, checks it, and unpacks it into the folder.
function Expand-Package([string]$Folder) {
    Receive-File 'SHA256SUMS' $Folder
    Receive-File "$name.zip" $Folder
    $hash = [Security.Cryptography.SHA256]::Create().ComputeHash([IO.File]::ReadAllBytes("$Folder\$name.zip"))
    $sum = [BitConverter]::ToString($hash).Replace('-', '')
    if (-not ([IO.File]::ReadAllLines("$Folder\SHA256SUMS") -match "^$sum [ *]$name\.zip$")) {
        Fail "$name.zip does not have the sum in SHA256SUMS" 'nothing was installed; get both files again'
    }
    Attempt "cannot unpack $name.zip" "make room in $Prefix" {
        Add-Type -AssemblyName System.IO.Compression.FileSystem
        [IO.Compression.ZipFile]::ExtractToDirectory("$Folder\$name.zip", $Folder)
    }
}

# Replaces the command in the folder. Windows lets nobody delete the file of a running program, but allows to rename it.
# Returns true if the replaced file is still in use; a later installation deletes it.
function Move-Command([string]$New, [string]$Folder) {
    $command = "$Folder\essaim.exe"
    $aside = "$command.$([Guid]::NewGuid().ToString('N')).old"
    Attempt "cannot replace $command" 'run `essaim stop`, close the programs that use the file, and try again' {
        if ([IO.File]::Exists($command)) { [IO.File]::Move($command, $aside) }
        try {
            [IO.File]::Move($New, $command)
        } catch {
            if ([IO.File]::Exists($aside)) { [IO.File]::Move($aside, $command) }
            throw
        }
    }
    foreach ($old in [IO.Directory]::GetFiles($Folder) -match '\\essaim\.exe\.[0-9a-f]{32}\.old$') {
        try { [IO.File]::Delete($old) } catch { Write-Verbose "$old is in use" }
    }
    [IO.File]::Exists($aside)
}

function Test-Listed([string]$Folder, [string]$List) {
    $entries = [Environment]::ExpandEnvironmentVariables($List).Split(';') | ForEach-Object { $_.Trim('"').TrimEnd('\') }
    $entries -contains $Folder
}

# Appends the folder to the user's PATH. [Environment] would expand the variables in the other entries, and `setx` would cut
# the list, so this goes through the registry.
function Add-ToPath([string]$Folder) {
    if ($Folder -match '[;%]') { throw 'an entry cannot contain ; or %' }
    $key = [Microsoft.Win32.Registry]::CurrentUser.CreateSubKey('Environment')
    try {
        $list = $key.GetValue('Path', $null, 'DoNotExpandEnvironmentNames')
        $kind = if ($null -eq $list) { 'ExpandString' } else { $key.GetValueKind('Path') }
        if ("$kind" -notin 'String', 'ExpandString') { throw "its value in the registry has the type $kind" }
        if (Test-Listed $Folder $list) { return }
        $separator = if ("$list" -match '[^;]$') { ';' } else { '' }
        $key.SetValue('Path', "$list$separator$Folder", [Microsoft.Win32.RegistryValueKind]$kind)
    } finally {
        $key.Close()
    }
    # Deleting a variable, even one that does not exist, tells Explorer to read all of them again.
    [Environment]::SetEnvironmentVariable('ESSAIM_INSTALLER', [NullString]::Value, 'User')
    "  added $Folder to your PATH"
}

function Install-Essaim {
    $bin = [IO.Path]::Combine($Prefix, 'bin')
    $work = "$bin\.essaim.$([IO.Path]::GetRandomFileName())"
    Attempt "cannot write to $Prefix" "name another folder: $usage" { $null = [IO.Directory]::CreateDirectory($work) }
    try {
        Expand-Package $work
        $new = "$work\$name\bin\essaim.exe"
        $needs = 'it needs Windows 10 or later on x86-64; Smart App Control or a virus scanner may block it, as it is unsigned'
        $version = Attempt 'the command does not run here' $needs {
            & $new --version
            if ($LASTEXITCODE -ne 0) { throw "its exit code is $LASTEXITCODE" }
        }
        Attempt "cannot write to $Prefix" "name another folder: $usage" {
            $documents = [IO.Directory]::CreateDirectory("$Prefix\share\doc\essaim").FullName
            foreach ($file in [IO.Directory]::GetFiles("$work\$name\share\doc\essaim")) {
                [IO.File]::Copy($file, "$documents\$([IO.Path]::GetFileName($file))", $true)
            }
        }
        $isRunning = Move-Command $new $bin
    } finally {
        try { [IO.Directory]::Delete($work, $true) } catch { Write-Warning "cannot delete $work" }
    }
    "installed $version as $bin\essaim.exe"
    if ($isRunning) { '  the command that was here before is still running: stop it, and start it again' }
    if (-not $KeepPath) {
        Attempt "cannot add $bin to your PATH" 'essaim is installed; run it by its full path, or install it elsewhere' {
            Add-ToPath $bin
        }
        if (-not (Test-Listed $bin $env:Path)) { '  to run it by its name, open a new terminal' }
    }
}

try {
    if ($args.Count -gt 0) { Fail "there is no option $($args[0])" $usage }
    if ($From -like '-*') { Fail "there is no option $From" $usage }
    if ($ExecutionContext.SessionState.LanguageMode -ne 'FullLanguage') {
        Fail 'a policy restricts scripts on this machine' "unpack $name.zip yourself; the command is in its folder bin"
    }
    if ([Environment]::OSVersion.Platform -ne 'Win32NT') { Fail 'this script is for Windows' 'sh install.sh' }
    if (-not $From) { $From = $PSScriptRoot }
    if (-not $From) { Fail 'the place of the packages is not known' $usage }
    if (-not $Prefix -and -not $env:LOCALAPPDATA) { Fail 'the variable LOCALAPPDATA is not set' "name a folder: $usage" }
    if (-not $Prefix) { $Prefix = "$env:LOCALAPPDATA\Programs\essaim" }
    $Prefix = Attempt "$Prefix is no folder" "name another folder: $usage" {
        [IO.Path]::GetFullPath((Resolve-FullPath $Prefix))
    }
    Install-Essaim
} catch {
    $message = "install.ps1: $($_.Exception.Message)"
    # Outside of a file, `exit` would close the user's terminal.
    if (-not $PSCommandPath -or $ExecutionContext.SessionState.LanguageMode -ne 'FullLanguage') { throw $message }
    [Console]::Error.WriteLine($message)
    exit 1
}
