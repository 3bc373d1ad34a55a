using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Topology;

namespace Flotilla.Calls.Sessions;

/// <summary>
/// The sessions of this process at all shards. To open and to close them are calls as well (<see cref="TakeDue"/>): whoever steps calls
/// carries them out beside its clients', and steps one call at a time.
/// </summary>
/// <param name="targets">Whom to ask.</param>
/// <param name="openingMs">How long the opening of a session may take.</param>
/// <param name="seed">Seeds where sequences begin.</param>
/// <param name="window">How many writes between the first without an answer and the last one session takes.</param>
public sealed class SessionBook(ITargets targets, double openingMs, ulong seed, int window = SessionBook.Window)
{
    /// <summary>The default of <see cref="SessionTerms.Window"/>.</summary>
    public const int Window = 4096;

    private readonly Dictionary<ShardId, ShardSessions> _byShard = [];
    private readonly Queue<ClientCall> _due = [];
    private SplitMix64 _chance = new(seed);
    private bool _closed;

    /// <summary>Whom to ask.</summary>
    public ITargets Targets => targets;

    /// <summary>
    /// A call that opens or closes a session, to be carried out now; null if there is none. To be asked after each step of any call.
    /// </summary>
    public ClientCall? TakeDue() => _due.TryDequeue(out var call) ? call : null;

    /// <summary>
    /// Opens no more sessions, and closes those that are open, so that the shards need not keep them until they expire. Writes that come
    /// later go plain.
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

    /// <summary>Has a shard forget a session.</summary>
    internal void Close(WriteSession session, Instant deadline, Action<Outcome> ended) =>
        Add(Command.CloseSession(session.Id), session.Shard, deadline, (outcome, _) => ended(outcome));

    private void Open(ShardSessions sessions, Instant now) =>
        Add(Command.OpenSession(), sessions.Shard, now.PlusMs(openingMs), (outcome, end) => sessions.Opened(in outcome, ref _chance, end));

    private void Add(Command command, ShardId shard, Instant deadline, Action<Outcome, Instant> ended) =>
        _due.Enqueue(new WriteCall(this, new ReplicaRequest(command, shard, Stale: false, Forward: true, deadline)) { Ended = ended });
}
