using Flotilla.Launcher;

namespace Flotilla.Bench.Servers;

/// <summary>A process of a run, and what Linux knows about it. Disposing it kills it.</summary>
internal sealed class Child : IDisposable
{
    private const double MicrosecondsPerTick = 10_000;
    private readonly LaunchedProcess _process;
    private readonly string[] _command;
    private readonly string _folder;

    /// <summary>Starts a command, with its output in files of a folder.</summary>
    public Child(string[] command, string folder)
    {
        _command = command;
        _folder = folder;
        _process = new LaunchedProcess(command, $"{folder}/out", $"{folder}/err");
    }

    public int Id => _process.Id;

    public string Output => File.ReadAllText($"{_folder}/out");

    public string ErrorOutput => File.ReadAllText($"{_folder}/err");

    /// <summary>
    /// User and system CPU time so far. Includes child processes that have exited, because Redis forks to rewrite its log.
    /// </summary>
    public double Microseconds => TimesOf(Read("stat")).Sum();

    /// <summary>The part of <see cref="Microseconds"/> that was spent outside the kernel.</summary>
    public double UserMicroseconds => TimesOf(Read("stat")).Where(static (_, i) => i % 2 == 0).Sum();

    public double ResidentMiB => FieldOf(Read("status"), "VmRSS:") / 1024;

    public double PeakMiB => FieldOf(Read("status"), "VmHWM:") / 1024;

    /// <summary>What the process has read from files so far, including page cache hits. The program's own files do not count.</summary>
    public double ReadMiB => (FieldOf(Read("io"), "rchar:") / (1 << 20)) - ReadMiBOf("program-files");

    /// <summary>The part of <see cref="ReadMiB"/> that RocksDB's threads have read for compactions.</summary>
    public double CompactedMiB => ReadMiBOf("rocksdb");

    /// <summary>What the process has written to files so far, including its log.</summary>
    public double WrittenMiB => FieldOf(Read("io"), "wchar:") / (1 << 20);

    /// <summary>The threads that exist now, with their totals so far.</summary>
    public List<ThreadUse> Threads()
    {
        var threads = new List<ThreadUse>();
        foreach (var folder in Directory.EnumerateDirectories($"/proc/{Id}/task"))
        {
            try
            {
                threads.Add(new ThreadUse(
                    int.Parse(Path.GetFileName(folder)),
                    File.ReadAllText($"{folder}/comm"),
                    TimesOf(File.ReadAllText($"{folder}/stat")).Take(2).Sum(),
                    FieldOf(File.ReadAllText($"{folder}/status"), "voluntary_ctxt_switches:")));
            }
            catch (IOException)
            {
                // The thread has exited since the folder was listed.
            }
        }

        return threads;
    }

    /// <summary>What each current thread has used since an earlier sample.</summary>
    public List<ThreadUse> ThreadsSince(List<ThreadUse> before) => Threads().ConvertAll(now =>
    {
        var earlier = before.Find(thread => thread.Id == now.Id);
        return now with { Microseconds = now.Microseconds - earlier.Microseconds, WakeUps = now.WakeUps - earlier.WakeUps };
    });

    public void CheckAlive()
    {
        if (_process.HasExited)
        {
            throw Ended();
        }
    }

    /// <summary>
    /// Waits for the process to exit, and returns its output. Throws <see cref="IOException"/> unless the exit code is 0.
    /// </summary>
    public async Task<string> FinishAsync()
    {
        await _process.WaitForExitAsync();
        return _process.ExitCode == 0 ? Output : throw Ended();
    }

    public void Signal(string signal) => _process.Signal(signal);

    public void Dispose() => _process.Dispose();

    // The user and system time of the process, and then those of its children.
    private static IEnumerable<double> TimesOf(string stat) =>
        stat[(stat.LastIndexOf(')') + 2)..].Split(' ')[11..15].Select(static ticks => long.Parse(ticks) * MicrosecondsPerTick);

    private static double FieldOf(string status, string name) =>
        long.Parse(status.Split([' ', '\t', '\n'], StringSplitOptions.RemoveEmptyEntries).SkipWhile(word => word != name).ElementAt(1));

    private double ReadMiBOf(string threadPrefix) => Threads()
        .Where(thread => thread.Name.StartsWith(threadPrefix, StringComparison.Ordinal))
        .Sum(thread => FieldOf(Read($"task/{thread.Id}/io"), "rchar:")) / (1 << 20);

    private string Read(string file)
    {
        CheckAlive();
        return File.ReadAllText($"/proc/{Id}/{file}");
    }

    private IOException Ended()
    {
        var lastLines = (Output + ErrorOutput).TrimEnd().Split('\n').TakeLast(20);
        return new IOException($"'{string.Join(' ', _command)}' exited with code {_process.ExitCode}:\n{string.Join('\n', lastLines)}");
    }
}

/// <summary>The CPU time of a thread, and how often it has slept.</summary>
internal readonly record struct ThreadUse(int Id, string Name, double Microseconds, double WakeUps);
