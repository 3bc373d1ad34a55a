using System.Runtime.InteropServices;
using Flotilla.Calls.Sessions;
using Flotilla.Contracts.Calls;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Topology;

namespace Flotilla.Calls;

/// <summary>
/// The writes of a <see cref="CallBatch"/> that go to one shard, sent together as their first attempt. So that retries can be deduplicated,
/// each write needs a <i>name</i>: its idempotency key, or else a sequence number in a session at the shard. The writes without a key get
/// consecutive numbers in one session.
/// </summary>
public sealed class ShardBatch
{
    private readonly List<Command> _commands;
    private readonly bool _forwards;
    private readonly Instant _deadline;
    private Outcome[] _outcomes = [];
    private Target _target;
    private WriteSession? _session;
    private int _writesWithoutName; // The number of writes that need a sequence number.
    private bool _hasRegisterNames; // A write has an identity for the leaderless modes, which only a call of its own can handle.

    internal ShardBatch(ShardId shard, SessionBook book, bool forwards, Instant deadline, int expected)
    {
        Shard = shard;
        Book = book;
        _forwards = forwards;
        _deadline = deadline;
        _commands = new(expected);
    }

    /// <summary>The sessions that <see cref="Begin"/> and <see cref="End"/> use.</summary>
    public SessionBook Book { get; }

    /// <summary>Where to send the writes.</summary>
    public ref readonly Target Target => ref _target;

    /// <summary>The writes, in their order.</summary>
    public ReadOnlySpan<Command> Commands => CollectionsMarshal.AsSpan(_commands);

    /// <summary>The outcome of each write. Whoever makes the attempt fills them in.</summary>
    public Span<Outcome> Outcomes => _outcomes;

    internal ShardId Shard { get; }

    /// <summary>Another process may have executed earlier attempts. Only a call can handle that, so the batch does not begin.</summary>
    internal bool IsInDoubt { get; init; }

    /// <summary><see cref="Begin"/> has succeeded, so the writes have a target and names.</summary>
    internal bool HasBegun => _outcomes.Length > 0;

    /// <summary>One of the writes as a request.</summary>
    public ReplicaRequest RequestOf(int position) => new(Commands[position], default, Stale: false, _forwards, _deadline);

    /// <summary>Adds a write, and returns its position.</summary>
    internal int Add(in Command write)
    {
        _writesWithoutName += write.WriteIdentity is null ? 1 : 0;
        _hasRegisterNames |= write.WriteIdentity is not (null or WriteIdentity.ByKey);
        _commands.Add(write);
        return _commands.Count - 1;
    }

    /// <summary>
    /// Chooses the target and names the writes. <see cref="HasBegun"/> stays false if the writes cannot go as a batch: the shard is
    /// unreachable or in a leaderless mode, the slot has moved, or no session has enough free space.
    /// </summary>
    public void Begin(Instant now)
    {
        _target = Book.Targets.Choose(RequestOf(0), default, attempt: 0);
        var reachesLogOfShard = _target.IsReachable && !_target.IsOpen && _target.Route!.Shard == Shard;
        if (IsInDoubt || _hasRegisterNames || !reachesLogOfShard)
        {
            return;
        }

        if (_writesWithoutName > 0)
        {
            _session = Book.Of(Shard).WithSpaceFor(_writesWithoutName, now);
            if (_session is null)
            {
                return;
            }
        }

        foreach (ref var write in CollectionsMarshal.AsSpan(_commands))
        {
            WriteIdentity name = write.WriteIdentity is WriteIdentity.ByKey key
                ? WriteCall.Outlasting(key, _deadline, now)
                : _session!.Begin();
            write = write with { WriteIdentity = name };
        }

        _outcomes = new Outcome[_commands.Count];
    }

    /// <summary>Releases the sequence numbers of the writes that have a result. Call it once, when all outcomes are filled in.</summary>
    public void End()
    {
        for (var position = 0; position < _outcomes.Length; position++)
        {
            if (HasResult(position))
            {
                TicketOf(position).End();
            }
        }
    }

    /// <summary>Whether the shard has executed a write, so that it needs no further attempt.</summary>
    internal bool HasResult(int position) => Answers.SaidIn(in _outcomes[position]) == Said.Result;

    /// <summary>A write's place in the session; default for one with an idempotency key.</summary>
    internal Ticket TicketOf(int position) =>
        Commands[position].WriteIdentity is WriteIdentity.InSession name ? new Ticket(_session, name) : default;
}
