using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Drivers.Moves;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.Tests.Image;
using Flotilla.Topology;

namespace Flotilla.Shards.Tests.Moves;

/// <summary>
/// One shard as a log with a leader. Proposed entries wait, and are committed in order; when the leader is replaced, entries that are not
/// committed are lost. A second replica follows, sometimes from an image, and must reach the same state.
/// </summary>
internal sealed class Shard
{
    private readonly MoveOptions _options;
    private readonly List<(byte[] Payload, Action<List<CommandResult>?> Then)> _waiting = [];
    private readonly List<Entry> _log = [];
    private StateMachine _follower;

    public Shard(int number, MoveOptions options, IReadOnlyList<Slot> slots, int level = FormatLevel.Newest)
    {
        _options = options;
        Id = new ShardId(number);
        Group = new GroupId(100 + (ulong)number);
        Machine = new StateMachine(new BTree(), slots, level: level);
        _follower = new StateMachine(new BTree(), slots, level: level);
        Elect();
    }

    public ShardId Id { get; }

    public GroupId Group { get; }

    /// <summary>The state after all committed entries.</summary>
    public StateMachine Machine { get; private set; }

    public Term Term { get; private set; }

    /// <summary>The leader's driver, or null without a leader.</summary>
    public MoveDriver? Driver { get; private set; }

    public int Waiting => _waiting.Count;

    /// <summary>Changes the options of each new leader's driver.</summary>
    public Func<MoveOptions, MoveOptions> Vary { get; set; } = o => o;

    /// <summary>Called for every applied step.</summary>
    public Action<ShardLogEntry, LogIndex> Applied { get; set; } = (_, _) => { };

    /// <summary>Removes the leader. The next one commits this many of the waiting entries, and the others are lost.</summary>
    public MoveDriver? Depose(int committed)
    {
        for (; committed > 0 && _waiting.Count > 0; committed--)
        {
            Commit(answers: false);
        }

        _waiting.Clear();
        var old = Driver;
        Driver = null;
        return old;
    }

    public void Elect()
    {
        Term = Term.Next;
        Append(new Entry(Machine.LastApplied.Next, Term, EntryKind.NoOp, default), null);
        Driver = new MoveDriver(Vary(_options), Id, Group, Term);
    }

    /// <summary>Proposes an entry. Returns false if there is no leader.</summary>
    public bool Propose(byte[] payload, Action<List<CommandResult>?>? then = null)
    {
        if (Driver is null)
        {
            return false;
        }

        _waiting.Add((payload, then ?? (_ => { })));
        return true;
    }

    /// <summary>Commits and applies the oldest waiting entry.</summary>
    public void Commit(bool answers = true)
    {
        var (payload, then) = _waiting[0];
        _waiting.RemoveAt(0);
        var results = new List<CommandResult>();
        Append(new Entry(Machine.LastApplied.Next, Term, EntryKind.Command, payload), results);
        if (answers)
        {
            then(results);
        }

        if (ShardLogCodec.IsStep(payload))
        {
            Applied(ShardLogCodec.Decode(payload).Step, Machine.LastApplied);
        }
    }

    /// <summary>
    /// Lets the follower apply more entries, perhaps from a new image. Once it has applied all, the states must be equal.
    /// </summary>
    public void Follow(int entries, bool fromImage)
    {
        if (fromImage)
        {
            _follower = Images.Restored(Machine);
        }

        foreach (var entry in _log.Skip((int)_follower.LastApplied.Value).Take(entries))
        {
            new EntryRun(_follower).Begin(in entry, null);
        }

        if (_follower.LastApplied == Machine.LastApplied)
        {
            Assert.Equal(Machine.StateDigest(), _follower.StateDigest());
        }
    }

    /// <summary>A copy of the present state.</summary>
    public StateMachine Copy() => Images.Restored(Machine);

    /// <summary>Continues with a copy. Returns the state of an old leader that does not know that it was replaced.</summary>
    public StateMachine Fork()
    {
        (var old, Machine) = (Machine, Copy());
        return old;
    }

    private void Append(Entry entry, List<CommandResult>? results)
    {
        _log.Add(entry);
        new EntryRun(Machine).Begin(in entry, results);
    }
}
