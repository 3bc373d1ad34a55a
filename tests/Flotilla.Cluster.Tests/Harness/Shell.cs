using System.Diagnostics;

namespace Flotilla.Cluster.Tests.Harness;

/// <summary>Runs programs, and sends signals by process id.</summary>
internal static class Shell
{
    /// <summary>The assembly of the command line, built in the same configuration as this test.</summary>
    public static string Cli { get; } = (string)AppContext.GetData("Flotilla.Program")!;

    /// <summary>Runs a program to its end.</summary>
    public static (int ExitCode, string Output, string Error) Run(string file, IEnumerable<string> args, TimeSpan? timeout = null)
    {
        using var process = Start(file, args);
        var (output, error) = (process.StandardOutput.ReadToEndAsync(), process.StandardError.ReadToEndAsync());
        var hasEnded = process.WaitForExit(timeout ?? TimeSpan.FromSeconds(60));
        if (!hasEnded)
        {
            process.Kill(entireProcessTree: true);
        }

        var (said, complained) = (output.GetAwaiter().GetResult(), error.GetAwaiter().GetResult());
        Assert.True(hasEnded, $"{file} {string.Join(' ', args)} did not end; it said:\n{said}{complained}");
        return (process.ExitCode, said, complained);
    }

    /// <summary>Starts a program with its output redirected.</summary>
    public static Process Start(string file, IEnumerable<string> args) =>
        Process.Start(new ProcessStartInfo(file, args)
        {
            UseShellExecute = false,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
        })!;

    /// <summary>Sends a signal to a process that the test started.</summary>
    public static void Signal(Process process, string signal) => Signals.Send(process.Id, signal);
}
