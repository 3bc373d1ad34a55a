using System.Diagnostics;

namespace Flotilla.LongRun.Cluster;

/// <summary>Runs other programs to their end.</summary>
internal static class Command
{
    /// <summary>Returns what the program has printed, and fails unless its exit code is 0.</summary>
    public static async Task<string> RunAsync(string program, params IEnumerable<string> arguments)
    {
        var run = await Process.RunAndCaptureTextAsync(program, arguments);
        var said = run.StandardOutput + run.StandardError;
        var exitCode = run.ExitStatus.ExitCode;
        Claim.That(exitCode == 0, $"{program} {string.Join(' ', arguments)} ended with {exitCode}: {said}");
        return said.Trim();
    }
}
