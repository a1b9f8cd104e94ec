# Installs cloudless-host on Windows, and joins. It has to work in Windows PowerShell 5.1, and runs in the owner's
# session, so it must not call `exit`. Get-FileHash and Expand-Archive are scripts there, which a policy can forbid.
param([string]$Address, [string]$Token, [string[]]$Options = @())
$ErrorActionPreference = 'Stop'
$ProgressPreference = 'SilentlyContinue'

function Assert-Digest($Name, $Sha256) {
  $digest = [Security.Cryptography.SHA256]::Create().ComputeHash([IO.File]::ReadAllBytes((Join-Path $scratch $Name)))
  if ([BitConverter]::ToString($digest).Replace('-', '') -ne $Sha256) {
    throw "the download of $Name was altered; nothing was installed"
  }
}

$machine = if ($env:PROCESSOR_ARCHITECTURE -eq 'ARM64') { 'arm64' } else { 'amd64' }
if (-not '@ARCHITECTURES@'.Contains($machine)) { throw "@NO_RELEASE@" }

$directory = Join-Path $env:LOCALAPPDATA 'cloudless-host'
$archive = Join-Path $directory '@ARCHIVE@'
$environment = Join-Path $directory 'python'
$python = Join-Path $environment 'Scripts/python.exe'
$installed = Join-Path $environment 'requirements.txt'
$requirements = '@REQUIREMENTS@'

if (-not (Test-Path -LiteralPath $archive) -and $env:CLOUDLESS_YES -ne '1') {
  Write-Host 'This lends this PC through a Linux guest in WSL, which starts at login and has none of your files.'
  Write-Host "WSL cannot keep root in the guest from your drives, and the fabric's upgrades run as root there."
  Write-Host 'It downloads Debian, and a Python from GitHub and PyPI, and needs about 3 GB.'
  if ((Read-Host 'Go on? [y/N]') -notlike 'y*') { throw 'nothing was installed; without a terminal, set CLOUDLESS_YES=1' }
}

$scratch = Join-Path ([IO.Path]::GetTempPath()) ([IO.Path]::GetRandomFileName())
$null = New-Item -ItemType Directory $scratch
$variables = @{ UV_PYTHON_INSTALL_DIR = Join-Path $directory 'pythons'; UV_PYTHON_PREFERENCE = 'only-managed'; UV_NO_CACHE = '1' }
$before = @{}
Push-Location -LiteralPath $scratch
try {
  Set-Content 'address' "url=${Address}@ARCHIVE@"
  curl.exe -fgk -K address --http1.1 --noproxy '*' -sS -o '@ARCHIVE@'
  if ($LASTEXITCODE) { throw 'cannot download the program: check the connection, then run this again' }
  Assert-Digest '@ARCHIVE@' '@ARCHIVE_SHA256@'

  if (-not (Test-Path -LiteralPath $installed) -or (Get-Content -Raw -LiteralPath $installed).Trim() -ne $requirements) {
    Write-Host 'Downloading Python'
    $offline = 'cannot download Python: check the connection to the internet, then run this again'
    $uv = 'uv.exe'
    if (-not (Get-Command $uv -ErrorAction SilentlyContinue)) {
      $url, $sha256 = '@UV_AMD64@', '@UV_AMD64_SHA256@'
      if ($env:PROCESSOR_ARCHITECTURE -eq 'ARM64') { $url, $sha256 = '@UV_ARM64@', '@UV_ARM64_SHA256@' }
      curl.exe -fsSL --retry 3 -o uv.zip $url
      if ($LASTEXITCODE) { throw $offline }
      Assert-Digest 'uv.zip' $sha256
      Add-Type -AssemblyName System.IO.Compression.FileSystem
      [IO.Compression.ZipFile]::ExtractToDirectory((Join-Path $scratch 'uv.zip'), (Join-Path $scratch 'wheel'))
      $uv = (Get-ChildItem 'wheel' -Recurse -Filter 'uv.exe').FullName
    }
    foreach ($name in $variables.Keys) {
      $before[$name] = [Environment]::GetEnvironmentVariable($name)
      [Environment]::SetEnvironmentVariable($name, $variables[$name])
    }
    Set-Content 'requirements.txt' $requirements
    if (-not (Test-Path -LiteralPath $python)) {
      & $uv venv -q --python '@PYTHON@' $environment
      if ($LASTEXITCODE) { throw $offline }
    }
    & $uv pip install -q --python $environment --no-deps --require-hashes --only-binary ':all:' -r 'requirements.txt'
    if ($LASTEXITCODE) { throw $offline }
    Move-Item -Force 'requirements.txt' $installed
  }
  Move-Item -Force '@ARCHIVE@' $archive
} finally {
  foreach ($name in $before.Keys) { [Environment]::SetEnvironmentVariable($name, $before[$name]) }
  Pop-Location
  Remove-Item -Recurse -Force -LiteralPath $scratch
}

"$Address $Token" | & $python -I $archive join --sha256 '@LINUX_SHA256@' @Options
if ($LASTEXITCODE) { throw 'this PC has not joined; the cause is above' }
