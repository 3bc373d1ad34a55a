using System.Diagnostics;

namespace Flotilla.LongRun.Cluster;

/// <summary>Runs other programs to their end.</summary>
internal static class Command
{
    /// <summary>Returns what the program has printed, and fails unless its exit code is 0.</summary>
    public static async Task<string> RunAsync(string program, params IEnumerable<string> arguments)
    {
        var start = new ProcessStartInfo(program, arguments)
        {
            UseShellExecute = false,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
        };
        using var process = Process.Start(start)!;
        var said = string.Concat(await Task.WhenAll(process.StandardOutput.ReadToEndAsync(), process.StandardError.ReadToEndAsync()));
        await process.WaitForExitAsync();
        Claim.That(process.ExitCode == 0, $"{program} {string.Join(' ', start.ArgumentList)} ended with {process.ExitCode}: {said}");
        return said.Trim();
    }
}
