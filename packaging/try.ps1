# Tries install.ps1 on the archive in dist\ with good and bad input, and runs the README's first job from what it has installed.
#
#   powershell -ExecutionPolicy Bypass -File packaging\try.ps1 [ADDRESS]     ADDRESS is that of a web server with dist\
#
# It changes the user's PATH, and restores it at the end. `try-wine` runs it on Linux.
param([string]$Address)

$ErrorActionPreference = 'Stop'
$dist = [IO.Path]::GetFullPath("$PSScriptRoot\..\dist")
$zip = 'essaim-x86_64-windows.zip'
# The name has what often breaks a script: a space, brackets, and a letter outside of ASCII.
$temporary = "$([IO.Path]::GetTempPath())try [$PID] $([char]0xE9)"
$env:LOCALAPPDATA = "$temporary\local"
$env:APPDATA = "$temporary\roaming"
$bin = "$env:LOCALAPPDATA\Programs\essaim\bin"
$key = [Microsoft.Win32.Registry]::CurrentUser.CreateSubKey('Environment')

function Assert([bool]$Condition, [string]$Claim) {
    if (-not $Condition) { throw "not true: $Claim" }
    "ok: $Claim"
}

# Runs the installer, and returns all that it has printed, with "failed" at the end if its exit code is not zero.
function Install {
    $errors, $console = (New-Object IO.StringWriter), [Console]::Error
    [Console]::SetError($errors)
    $global:LASTEXITCODE = 0
    try { $output = & "$dist\install.ps1" @args } finally { [Console]::SetError($console) }
    $said = "$output $errors$(if ($LASTEXITCODE -ne 0) { 'failed' })"
    Write-Host "    $said"
    $said
}

function Assert-Refused([string]$Problem, [string]$Said) {
    Assert ($Said -match "(?s)$Problem.*hint: .*failed$") "the installer refuses with '$Problem'"
}

function Read-Path { $key.GetValue('Path', $null, 'DoNotExpandEnvironmentNames') }
function Read-Names { @([IO.Directory]::GetFileSystemEntries($bin) | ForEach-Object { [IO.Path]::GetFileName($_) }) -join ' ' }

$savedPath, $node = (Read-Path), $null
if ($null -ne $savedPath) { $savedKind = $key.GetValueKind('Path') }
try {
    $damaged = [IO.Directory]::CreateDirectory("$temporary\damaged").FullName
    # `setx` would cut this list after 1,024 characters.
    $path = '%USERPROFILE%\tools;' + 'C:\a long list;' * 100 + 'C:\last'
    $key.SetValue('Path', $path, [Microsoft.Win32.RegistryValueKind]::ExpandString)

    Assert-Refused 'there is no option' (Install --help)
    Assert-Refused 'cannot get SHA256SUMS' (Install "$temporary\missing")
    [IO.File]::Copy("$dist\SHA256SUMS", "$damaged\SHA256SUMS")
    [IO.File]::WriteAllText("$damaged\$zip", 'damaged')
    Assert-Refused 'does not have the sum' (Install $damaged)
    $hash = [Security.Cryptography.SHA256]::Create().ComputeHash([IO.File]::ReadAllBytes("$damaged\$zip"))
    [IO.File]::WriteAllText("$damaged\SHA256SUMS", "$([BitConverter]::ToString($hash).Replace('-', '')) *$zip`r`n")
    Assert-Refused 'cannot unpack' (Install $damaged)
    Assert-Refused 'cannot write to' (Install $dist "$damaged\$zip")
    if ($Address) { Assert-Refused 'cannot get SHA256SUMS' (Install "$Address/missing") }
    Assert ((Read-Names) -eq '' -and (Read-Path) -ceq $path) 'a refusal leaves nothing behind'

    Assert ((Install) -match '^installed essaim \d.*new terminal $') 'the installer needs no arguments'
    Assert ((Read-Path) -ceq "$path;$bin" -and $key.GetValueKind('Path') -eq 'ExpandString') 'the PATH has one more entry'
    Assert ([IO.File]::Exists("$bin\..\share\doc\essaim\CRATES.txt")) 'the licences are installed'
    $primes = & "$bin\essaim.exe" run --quiet --no-mdns --listen 127.0.0.1:0 primes 0..10_000_000
    Assert ($primes -eq '664579') 'the installed command counts the primes'

    # This node runs until its standard input is closed.
    $start = New-Object Diagnostics.ProcessStartInfo "$bin\essaim.exe", 'serve --stdio --no-mdns --listen 127.0.0.1:0'
    $start.UseShellExecute = $false
    $start.RedirectStandardInput = $start.RedirectStandardOutput = $true
    $node = [Diagnostics.Process]::Start($start)
    Assert ($node.StandardOutput.Read() -ge 0) 'a node has started'
    Assert ((Install $dist) -match '^installed.*still running.* $' -and -not $node.HasExited) 'a running command is replaced'
    $node.Kill()
    $node.WaitForExit()
    $null = Install $(if ($Address) { "$Address/" } else { $dist })
    Assert ((Read-Names) -eq 'essaim.exe') 'the next installation deletes the old command'
    Assert ((Read-Path) -ceq "$path;$bin") 'the PATH has the folder only once'

    $key.DeleteValue('Path')
    Set-Location -LiteralPath $temporary
    $null = Install $dist relative -KeepPath
    Assert ([IO.File]::Exists("$temporary\relative\bin\essaim.exe")) 'a relative path starts at the current folder'
    Assert-Refused 'cannot add' (Install $dist 'a;b')
    Assert ($null -eq (Read-Path)) '-KeepPath and a folder with a semicolon leave the PATH alone'
    $null = Install
    Assert ((Read-Path) -ceq $bin) 'a user without a PATH gets one'
} finally {
    if ($null -eq $savedPath) { $key.DeleteValue('Path', $false) } else { $key.SetValue('Path', $savedPath, $savedKind) }
    if ($node -and -not $node.HasExited) { $node.Kill() }
    Set-Location -LiteralPath $PSScriptRoot
    try { [IO.Directory]::Delete($temporary, $true) } catch { Write-Warning "cannot delete $temporary" }
}
'the installer works'
exit 0
