using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Topology;

namespace Flotilla.Calls.Sessions;

/// <summary>
/// The write sessions of this process at all shards. A <i>session</i> lets a shard deduplicate retries: each write carries the session's id
/// and a sequence number, and the shard remembers its result.
/// <para>Opening and closing a session are calls too. The host (the code that sends calls) gets them from <see cref="TakeDue"/>, and
/// executes them alongside the calls of its clients. It steps one call at a time.</para>
/// </summary>
/// <param name="targets">Chooses where attempts are sent.</param>
/// <param name="openingMs">The timeout for opening a session.</param>
/// <param name="seed">Seeds the first sequence number of each session.</param>
/// <param name="window">The maximum number of writes in one session, from the oldest unanswered one to the newest.</param>
public sealed class SessionBook(ITargets targets, double openingMs, ulong seed, int window = SessionBook.Window)
{
    /// <summary>The default of <see cref="SessionTerms.Window"/>.</summary>
    public const int Window = 4096;

    private readonly Dictionary<ShardId, ShardSessions> _byShard = [];
    private readonly Queue<ClientCall> _due = [];
    private SplitMix64 _random = new(seed);
    private bool _closed;

    /// <summary>The position of this book in its <see cref="SessionBooks"/>.</summary>
    public int Number { get; internal init; }

    /// <summary>Chooses where attempts are sent.</summary>
    public ITargets Targets => targets;

    /// <summary>
    /// Returns a call that opens or closes a session and must be executed now; null if there is none. Check this after each step of any
    /// call.
    /// </summary>
    public ClientCall? TakeDue() => _due.TryDequeue(out var call) ? call : null;

    /// <summary>
    /// Opens no more sessions, and closes those that are open, so that the shards need not keep them until they expire. Later writes are
    /// sent without a session.
    /// </summary>
    public void Close(Instant deadline)
    {
        _closed = true;
        foreach (var sessions in _byShard.Values)
        {
            foreach (var session in sessions.Close())
            {
                Close(session, deadline, static _ => { });
            }
        }
    }

    /// <summary>The sessions at a shard.</summary>
    internal ShardSessions Of(ShardId shard)
    {
        if (!_byShard.TryGetValue(shard, out var sessions))
        {
            sessions = new ShardSessions(shard, window, Open);
            _byShard.Add(shard, sessions);
            if (_closed)
            {
                sessions.Close();
            }
        }

        return sessions;
    }

    /// <summary>Queues a call that closes a session at its shard.</summary>
    internal void Close(WriteSession session, Instant deadline, Action<Outcome> ended) =>
        EnqueueCall(Command.CloseSession(session.Id), session.Shard, deadline, (outcome, _) => ended(outcome));

    private void Open(ShardSessions sessions, Instant now) =>
        EnqueueCall(
            Command.OpenSession(),
            sessions.Shard,
            now.PlusMs(openingMs),
            (outcome, end) => sessions.Opened(in outcome, ref _random, end));

    private void EnqueueCall(Command command, ShardId shard, Instant deadline, Action<Outcome, Instant> ended) =>
        _due.Enqueue(new WriteCall(this, new ReplicaRequest(command, shard, Stale: false, Forward: true, deadline)) { Ended = ended });
}
