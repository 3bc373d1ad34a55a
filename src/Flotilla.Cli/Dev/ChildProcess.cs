using System.Diagnostics;
using System.Globalization;

namespace Flotilla.Cli.Dev;

/// <summary>
/// A child process that runs this program. Its output goes into a log file. The child monitors its standard input, whose other end this
/// process holds, so it exits when this process does.
/// </summary>
internal sealed class ChildProcess : IDisposable
{
    private const int TailLines = 15;
    private readonly Process _process;
    private readonly StreamWriter _log;
    private readonly Lock _gate = new();
    private readonly Queue<string> _tail = new();
    private readonly Task _outputLogged;

    private ChildProcess(DevProcess plan, Process process, StreamWriter log)
    {
        Plan = plan;
        _process = process;
        _log = log;
        _outputLogged = Processes.ReadLinesAsync(process, Log);
        Ended = WaitForExitAsync();
    }

    /// <summary>How the process was started.</summary>
    public DevProcess Plan { get; }

    /// <summary>The process ID.</summary>
    public int Id => _process.Id;

    /// <summary>Completes with the exit code when the process is gone and its last output is in the log.</summary>
    public Task<int> Ended { get; }

    /// <summary>The last lines of its output.</summary>
    public IReadOnlyList<string> Tail
    {
        get
        {
            lock (_gate)
            {
                return [.. _tail];
            }
        }
    }

    /// <summary>The program to start. Under <c>dotnet flotilla.dll</c> the host needs the name of the assembly again.</summary>
    public static string[] OwnCommand
    {
        get
        {
            var program = Environment.ProcessPath ?? throw new InvalidOperationException("the program's path is unknown");
            return string.Equals(Path.GetFileNameWithoutExtension(program), "dotnet", StringComparison.OrdinalIgnoreCase)
                ? [program, Path.Combine(AppContext.BaseDirectory, "flotilla.dll")]
                : [program];
        }
    }

    /// <summary>Starts the process.</summary>
    public static ChildProcess Start(DevProcess plan, string logFile, TimeProvider time)
    {
        var command = OwnCommand;
        var start = new ProcessStartInfo(command[0], [.. command[1..], .. plan.Arguments, "--exit-with-input"])
        {
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
            UseShellExecute = false,
        };
        Processes.ForgetSettings(start);
        var log = new StreamWriter(new FileStream(logFile, FileMode.Append, FileAccess.Write, FileShare.ReadWrite)) { AutoFlush = true };
        log.WriteLine(string.Create(CultureInfo.InvariantCulture, $"--- {time.GetLocalNow():O} {plan.CommandLine}"));
        try
        {
            return new ChildProcess(plan, Process.Start(start)!, log);
        }
        catch
        {
            log.Dispose();
            throw;
        }
    }

    /// <summary>True while the process is paused.</summary>
    public bool IsPaused { get; private set; }

    /// <summary>Pauses the process, like a machine that hangs, or lets it continue.</summary>
    public void Pause(bool pause)
    {
        lock (_gate)
        {
            if (pause && !IsPaused)
            {
                Processes.Pause(Id);
            }
            else if (!pause && IsPaused)
            {
                Processes.Resume(Id);
            }

            IsPaused = pause;
        }
    }

    /// <summary>Writes a line to the standard input of the process, which may have exited.</summary>
    public void Tell(string line)
    {
        try
        {
            _process.StandardInput.WriteLine(line);
            _process.StandardInput.Flush();
        }
        catch (Exception gone) when (gone is IOException or ObjectDisposedException or InvalidOperationException)
        {
            // The process no longer reads.
        }
    }

    /// <summary>Asks the process to shut down gracefully. It may already have exited.</summary>
    public void RequestExit()
    {
        if (IsPaused && !Ended.IsCompleted)
        {
            Pause(false);
        }

        try
        {
            _process.StandardInput.Close();
        }
        catch (IOException)
        {
            // The process has closed its standard input, so it is exiting anyway.
        }
    }

    /// <summary>Kills the process.</summary>
    public void Kill()
    {
        try
        {
            _process.Kill();
        }
        catch (InvalidOperationException)
        {
            // The process has already exited.
        }
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        _process.Dispose();
        try
        {
            _log.Dispose();
        }
        catch (IOException)
        {
            // The disk is full, so the log is incomplete.
        }
    }

    private async Task<int> WaitForExitAsync()
    {
        await _process.WaitForExitAsync(CancellationToken.None);
        await _outputLogged;
        return _process.ExitCode;
    }

    private void Log(string line)
    {
        lock (_gate)
        {
            _tail.Enqueue(line);
            if (_tail.Count > TailLines)
            {
                _ = _tail.Dequeue();
            }

            try
            {
                _log.WriteLine(line);
            }
            catch (IOException)
            {
                // The log can't be written, for example because the disk is full. Keep reading, to collect the last lines and so that the
                // child's pipe never fills.
            }
        }
    }
}
