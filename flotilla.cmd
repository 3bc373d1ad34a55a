@echo off
rem Runs the flotilla command on Windows; builds it first if what it is built from has changed.
setlocal EnableExtensions DisableDelayedExpansion
set "work=%~dp0artifacts\launcher"
set "program=%~dp0src\Flotilla.Cli\bin\Release\net11.0\flotilla.dll"
set "sources=%work%\sources-%random%-%time:~-2%.txt"

rem In our own folder, since the global.json of the caller's may ask for another SDK.
pushd "%~dp0"
call :update < nul
set "failed=%errorlevel%"
popd
if exist "%sources%" del "%sources%"
if not "%failed%"=="0" exit /b 1

dotnet "%program%" %*
exit /b %errorlevel%

:update
if not exist "%work%" mkdir "%work%"
echo sources> "%sources%"
for %%f in ("%sources%") do set "now=%%~tf"
call :fingerprint >> "%sources%"
if not exist "%program%" goto build
if not exist "%work%\built.txt" goto build
fc /b "%sources%" "%work%\built.txt" > nul 2>&1
if "%errorlevel%"=="0" exit /b 0

:build
call dotnet --version > nul 2>&1
if not "%errorlevel%"=="0" (
    echo flotilla: the .NET 11 SDK is needed to build it: https://dotnet.microsoft.com/download/dotnet/11.0 1>&2
    exit /b 1
)
echo building flotilla, which takes about a minute the first time ... 1>&2
set DOTNET_NOLOGO=1
set DOTNET_CLI_TELEMETRY_OPTOUT=1
call dotnet build src\Flotilla.Cli\Flotilla.Cli.csproj -c Release -v q -nodeReuse:false -p:RunAnalyzers=false > "%work%\build.log" 2>&1
if not "%errorlevel%"=="0" (
    type "%work%\build.log" 1>&2
    echo flotilla: the build failed. If another flotilla still builds or runs, wait for it or stop it: Windows locks its files. 1>&2
    exit /b 1
)
copy /y "%sources%" "%work%\built.txt" > nul
exit /b 0

rem Prints names, sizes and times of all sources: a removed file or an older checkout counts as a change, too.
:fingerprint
call :files *.props
call :files global.json
call :folder "src"
exit /b 0

:folder
pushd %1
call :files *
for /d %%d in (*) do if not "%%d"=="bin" if not "%%d"=="obj" call :folder "%%d"
popd
exit /b 0

rem Times have only minutes here. A file of this minute may change again unseen, so it makes the list unlike any other.
:files
for %%f in (%1) do (
    echo %%f %%~zf %%~tf
    if "%%~tf"=="%now%" echo %time%
)
exit /b 0
