using System.Globalization;
using System.Net;
using System.Text;
using Flotilla.Topology;

namespace Flotilla.Testing.Machines;

/// <summary>
/// Hosts, their processes and their network, on one thread and in virtual time. One seed decides every delay and the order of all
/// events, so a run repeats exactly. The story is a task in a process of its own, on the host <see cref="Client"/>.
/// </summary>
public sealed class SimulatedWorld
{
    private const long LongestUs = 4 * 3600 * 1_000_000L;

    private readonly Scheduler _scheduler = new();
    private readonly int _thread = Environment.CurrentManagedThreadId;
    private readonly List<SimulatedHost> _hosts = [];
    private readonly Stack<Func<Task>> _cleanups = new();
    private volatile string? _escape;
    private int _lastAddress = 100;

    /// <summary>A world in which nothing has happened yet.</summary>
    public SimulatedWorld(int seed)
    {
        Random = new Random(seed);
        Began = new DateTimeOffset(2030, 1, 1, 0, 0, 0, TimeSpan.Zero).AddMilliseconds(Random.Next(60_000));
        Network = new SimulatedTcp(this);
        Client = AddHost("client");
    }

    /// <summary>Raised after each event, outside all processes. A fault that strikes here meets an exact step.</summary>
    public event EventHandler? Stepped;

    /// <summary>The world of the code that runs now.</summary>
    public static SimulatedWorld Current => SimulatedProcess.Running.World;

    /// <summary>All chance of this world.</summary>
    public Random Random { get; }

    /// <summary>The true wall clock at the start.</summary>
    public DateTimeOffset Began { get; }

    /// <summary>The virtual time since the start.</summary>
    public TimeSpan Now => TimeSpan.FromMicroseconds(NowUs);

    /// <summary>The virtual time since the start, in microseconds.</summary>
    public long NowUs => _scheduler.NowUs;

    /// <summary>How many events have run.</summary>
    public long Events => _scheduler.Events;

    /// <summary>The connections between the hosts.</summary>
    public SimulatedTcp Network { get; }

    /// <summary>The host of the story.</summary>
    public SimulatedHost Client { get; }

    /// <summary>A hash of all bytes that were sent and all lines that were said, with their times.</summary>
    public ulong Digest { get; private set; }

    /// <summary>All lines that were said, each with its time.</summary>
    public List<string> Transcript { get; } = [];

    /// <summary>Adds a host, whose name resolves to a new address.</summary>
    public SimulatedHost AddHost(string name)
    {
        _hosts.Add(new SimulatedHost(this, name) { Address = NewAddress() });
        return _hosts[^1];
    }

    /// <summary>An address that no host has had.</summary>
    public IPAddress NewAddress() => new([10, 0, (byte)(_lastAddress / 256), (byte)_lastAddress++]);

    /// <summary>The host with this name or address; null for none.</summary>
    public SimulatedHost? Find(string host) => _hosts.Find(one => one.Name == host || one.Address.ToString() == host);

    /// <summary>Adds a line to the transcript.</summary>
    public void Say(string line)
    {
        Transcript.Add(string.Create(CultureInfo.InvariantCulture, $"{Now.TotalSeconds,9:F4} {line}"));
        Note(Encoding.UTF8.GetBytes(line));
    }

    /// <summary>Has something cleaned up after the story, also after a failure. It runs in the story's process.</summary>
    public void AtEnd(Func<Task> cleanup) => _cleanups.Push(cleanup);

    /// <summary>Runs a story to its end, on this thread.</summary>
    /// <exception cref="Exception">What the story or any process has thrown.</exception>
    public void Run(Func<Task> story)
    {
        var process = Client.Start();
        try
        {
            RunTask(process, story);
        }
        finally
        {
            var (lines, digest) = (Transcript.Count, Digest);
            while (_escape is null && _cleanups.TryPop(out var cleanup))
            {
                RunTask(process, cleanup);
            }

            Transcript.RemoveRange(lines, Transcript.Count - lines);
            Digest = digest;
        }
    }

    /// <summary>Schedules an event that belongs to no process.</summary>
    internal void After(long delayUs, Action action)
    {
        if (Environment.CurrentManagedThreadId == _thread)
        {
            _scheduler.After(delayUs, action);
        }
        else
        {
            _escape ??= Environment.StackTrace;
        }
    }

    /// <summary>Adds bytes to the <see cref="Digest"/>.</summary>
    internal void Note(ReadOnlySpan<byte> bytes) => Digest = ((Digest ^ (ulong)NowUs) * 0x100000001B3) ^ Crc32C.Compute(0, bytes);

    private void RunTask(SimulatedProcess process, Func<Task> work)
    {
        var task = process.Pool.Run(() => work());
        _scheduler.RunUntil(NowUs + LongestUs, () =>
        {
            Stepped?.Invoke(this, EventArgs.Empty);
            return task.IsCompleted || _escape is not null;
        });
        if (_escape is { } stack)
        {
            throw new InvalidOperationException($"Work has left the simulator for another thread. It came back here:\n{stack}");
        }

        if (!task.IsCompleted)
        {
            throw new TimeoutException($"The story has not ended after {Now.TotalHours:F0} hours of virtual time.");
        }

        task.GetAwaiter().GetResult();
    }
}
