using System.Text;
using Flotilla.Calls.Sessions;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Testing;

namespace Flotilla.Calls.Tests;

/// <summary>
/// The parts of a gateway that retry writes, in front of fake replicas and in virtual time. Attempts take no time, and pauses take exactly
/// as long as the calls want them.
/// </summary>
internal sealed class VirtualGateway(IFakeReplicas replicas)
{
    /// <summary>The timeout of calls that must succeed.</summary>
    public const int EnoughMs = 120_000;

    private readonly Scheduler _time = new();
    private readonly SessionBook _book = new(replicas, openingMs: 5000, seed: 1);
    private readonly List<(Pending Call, int Turn)> _waitingForSession = [];

    /// <summary>How long the last write took that the test waited for, in milliseconds.</summary>
    public double TookMs { get; private set; }

    private Instant Now => new(_time.NowUs);

    public static ReadOnlyMemory<byte> Bytes(string text) => Encoding.UTF8.GetBytes(text);

    public static string Text(ReadOnlyMemory<byte> bytes) => Encoding.UTF8.GetString(bytes.Span);

    /// <summary>Executes a write.</summary>
    public Outcome Run(Command command, int timeoutMs = EnoughMs, bool isRetry = false, bool forward = true) =>
        End(Begin(command, timeoutMs, isRetry, forward));

    /// <summary>Adds 1 to the counter <c>n</c>.</summary>
    public Outcome Increment(int timeoutMs = EnoughMs, bool forward = true) => End(BeginIncrement(timeoutMs, forward));

    /// <summary>Begins to add 1 to the counter <c>n</c>.</summary>
    public Pending BeginIncrement(int timeoutMs = EnoughMs, bool forward = true, Action<Outcome>? done = null) =>
        Begin(Command.Increment(Bytes("n"), 1), timeoutMs, forward: forward, done: done);

    /// <summary>Begins a write. Time does not advance until the test advances it.</summary>
    public Pending Begin(
        Command command, int timeoutMs = EnoughMs, bool isRetry = false, bool forward = true, Action<Outcome>? done = null)
    {
        var request = new ReplicaRequest(command, default, Stale: false, forward, Now.PlusMs(timeoutMs));
        var pending = new Pending(new WriteCall(_book, in request, isRetry), Now) { Done = done };
        Advance(pending, pending.Call.Next(Now));
        return pending;
    }

    /// <summary>Lets time pass until a write has ended.</summary>
    public Outcome End(Pending pending)
    {
        RunUntil(() => pending.IsDone, "the write has ended");
        TookMs = pending.EndedAt.MsSince(pending.BegunAt);
        return pending.Call.Outcome;
    }

    /// <summary>Lets time pass until a condition is met.</summary>
    public void RunUntil(Func<bool> condition, string what)
    {
        if (!condition())
        {
            _time.RunUntil(_time.NowUs + (2 * EnoughMs * 1000L), condition);
            Assert.True(condition(), $"never: {what}");
        }
    }

    /// <summary>Lets time pass.</summary>
    public void Pass(double ms) => _time.RunUntil(_time.NowUs + (long)(ms * 1000));

    /// <summary>Closes the sessions, as a process that stops does.</summary>
    public void CloseSessions()
    {
        _book.Close(Now.PlusMs(5000));
        Housekeep();
        Pass(0);
    }

    private void Advance(Pending pending, Step step)
    {
        var (call, turn) = (pending.Call, ++pending.Turn);
        Housekeep();
        switch (step)
        {
            case Step.Send:
                replicas.Request(
                    in call.Target, in call.Attempt, outcome => _time.After(0, () => Advance(pending, call.Answered(in outcome, Now))));
                break;
            case Step.Wait:
                _time.After((long)Math.Ceiling(call.WaitMs * 1000), () => Wake(pending, turn));
                if (call.WaitsForSession)
                {
                    _waitingForSession.Add((pending, turn));
                }

                break;
            default:
                (pending.IsDone, pending.EndedAt) = (true, Now);
                pending.Done?.Invoke(call.Outcome);
                break;
        }
    }

    private void Wake(Pending pending, int turn)
    {
        if (pending.Turn == turn)
        {
            Advance(pending, pending.Call.Next(Now));
        }
    }

    /// <summary>Opens and closes sessions that are due. The end of each wakes the calls that wait for a session.</summary>
    private void Housekeep()
    {
        while (_book.TakeDue() is { } due)
        {
            Advance(new Pending(due, Now) { Done = _ => WakeAll() }, due.Next(Now));
        }
    }

    private void WakeAll()
    {
        foreach (var (pending, turn) in _waitingForSession)
        {
            _time.After(0, () => Wake(pending, turn));
        }

        _waitingForSession.Clear();
    }

    /// <summary>A call under way.</summary>
    internal sealed class Pending(ClientCall call, Instant now)
    {
        public ClientCall Call => call;

        public Instant BegunAt => now;

        public Instant EndedAt { get; set; }

        /// <summary>Called with the outcome.</summary>
        public Action<Outcome>? Done { get; init; }

        public bool IsDone { get; set; }

        /// <summary>How many steps it took. A wait that ended early has no second end.</summary>
        public int Turn { get; set; }
    }
}
