using System.Diagnostics;
using System.Runtime.InteropServices;

namespace Flotilla.Launcher;

/// <summary>
/// A process whose output goes to files, so that it never waits for a reader. Needs a POSIX shell. Disposing it kills the process.
/// </summary>
public sealed class LaunchedProcess : IDisposable
{
    private readonly Process _process;

    /// <summary>Starts a command.</summary>
    /// <param name="command">A program and its arguments. It may begin with <c>VARIABLE=VALUE</c>.</param>
    /// <param name="outputFile">Standard output is appended to this file.</param>
    /// <param name="errorFile">Standard error is appended to this file, which may be the same.</param>
    /// <param name="takesInput">Standard input stays open for <see cref="WriteLine"/>. Otherwise it is empty.</param>
    public LaunchedProcess(IEnumerable<string> command, string outputFile, string errorFile, bool takesInput = false)
    {
        File.AppendAllText(outputFile, "");
        File.AppendAllText(errorFile, "");
        var script = $"""out=$1 err=$2; shift 2; exec env "$@" >> "$out" 2>> "$err" {(takesInput ? "" : "< /dev/null")}""";
        var start = new ProcessStartInfo("/bin/sh", ["-c", script, "sh", outputFile, errorFile, .. command])
        {
            RedirectStandardInput = takesInput,
        };
        start.Environment["DOTNET_ROOT"] = Path.GetFullPath("../../..", RuntimeEnvironment.GetRuntimeDirectory());
        _process = Process.Start(start)!;
    }

    public int Id => _process.Id;

    public bool HasExited => _process.HasExited;

    public int ExitCode => _process.ExitCode;

    /// <summary>The memory of the process in RAM; null once it has exited.</summary>
    public long? ResidentBytes
    {
        get
        {
            try
            {
                _process.Refresh();
                return _process.WorkingSet64;
            }
            catch (InvalidOperationException)
            {
                return null;
            }
        }
    }

    public Task WaitForExitAsync() => _process.WaitForExitAsync();

    /// <summary>Sends a line to standard input.</summary>
    public void WriteLine(string line) => _process.StandardInput.WriteLine(line);

    /// <summary>Sends a signal, such as STOP or TERM, through the shell, since a minimal system has no program <c>kill</c>.</summary>
    public void Signal(string signal)
    {
        if (Process.Run("/bin/sh", ["-c", $"kill -{signal} {Id}"]).ExitCode != 0)
        {
            throw new InvalidOperationException($"Process {Id} did not get the signal {signal}: it may have exited.");
        }
    }

    /// <summary>Kills the process and its children, and waits until it is gone.</summary>
    public Task KillAsync()
    {
        _process.Kill(entireProcessTree: true);
        return _process.WaitForExitAsync();
    }

    public void Dispose()
    {
        _process.Kill(entireProcessTree: true);
        _process.WaitForExit();
    }
}
