using System.Collections;
using System.Diagnostics;
using System.Runtime.InteropServices;
using Flotilla.Cli;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Output;
using Flotilla.Machines.Disk;
using Flotilla.Machines.Linux;
using Flotilla.Server;
using Microsoft.Win32.SafeHandles;

Malloc.LimitArenas();

// From here on, only the owner can access the files that this process creates.
PrivateFiles.Begin();

// The framework reads no certificate without a home directory. In a container, the user may have none.
if (string.IsNullOrEmpty(Environment.GetEnvironmentVariable("HOME")))
{
    Environment.SetEnvironmentVariable("HOME", Environment.GetFolderPath(Environment.SpecialFolder.UserProfile));
}

// The first Ctrl-C or SIGTERM starts a graceful shutdown; the second one terminates the process at once.
using var stop = new CancellationTokenSource();
void OnSignal(PosixSignalContext context)
{
    if (stop.IsCancellationRequested)
    {
        return;
    }

    context.Cancel = true;
    stop.Cancel();
}

using var interrupt = PosixSignalRegistration.Create(PosixSignal.SIGINT, OnSignal);
using var terminate = PosixSignalRegistration.Create(PosixSignal.SIGTERM, OnSignal);

// Closing the terminal acts like Ctrl-C. Without a terminal, SIGHUP asks to reload files, which happens automatically anyway.
using var hangUp = PosixSignalRegistration.Create(PosixSignal.SIGHUP, context =>
{
    if (Console.IsInputRedirected && Console.IsOutputRedirected && Console.IsErrorRedirected)
    {
        context.Cancel = true;
    }
    else
    {
        OnSignal(context);
    }
});
using var console = WindowsConsole.Begin();
using var stdout = Console.OpenStandardOutput();

// A queue, so that a node's threads can log without waiting for the reader of standard error.
using var stderr = new LineQueue(Console.OpenStandardError());
AppDomain.CurrentDomain.UnhandledException += (_, _) =>
{
    // The runtime itself writes about an unhandled exception. If nobody reads standard error, that write would block for ever.
    stderr.Dispose();
    if (stderr.IsStuck)
    {
        Process.GetCurrentProcess().Kill();
    }
};
return await Application.RunAsync(args, new Shell
{
    Runner = new NodeRunner(),
    StdIn = Console.OpenStandardInput,
    StdOut = stdout,

    // The console's stream ignores a broken pipe. This second stream on standard output (file descriptor 1) throws instead.
    StrictOut = static () => OperatingSystem.IsWindows()
        ? WindowsFiles.OpenStrictOutput()
        : new FileStream(new SafeFileHandle(1, ownsHandle: false), FileAccess.Write, bufferSize: 0),
    Err = stderr,
    Env = new Variables(Environment.GetEnvironmentVariables().Cast<DictionaryEntry>()
        .Select(static variable => KeyValuePair.Create((string)variable.Key, (string?)variable.Value ?? ""))),
    InIsTerminal = !Console.IsInputRedirected,
    OutIsTerminal = !Console.IsOutputRedirected,
    ErrIsTerminal = !Console.IsErrorRedirected,
    Width = Console.IsOutputRedirected || Console.WindowWidth < 40 ? 80 : Console.WindowWidth,
    Stop = stop.Token,
});
