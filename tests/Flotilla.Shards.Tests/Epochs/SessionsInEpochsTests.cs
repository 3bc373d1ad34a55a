using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Registers.Epochs;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Epochs;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Topology.Descriptors;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests.Epochs;

/// <summary>A register epoch begins between two attempts of a write with a session or an idempotency key.</summary>
public sealed class SessionsInEpochsTests
{
    private readonly LogOf _log = new();

    [Fact, Trait("Hazard", "34"), Trait("Hazard", "52")]
    public void An_epoch_answers_what_was_executed_before_it_and_settles_what_was_not()
    {
        var session = _log.Open(0);
        var counted = _log.One(0, Command.Increment(B("n"), 5).In(session, 1));
        var kept = _log.One(0, Command.Put(B("k"), B("v")).Under("key"));
        Step(new ShardLogEntry.SetMode(ShardMode.Quorum));
        var open = Step(new EpochStep.Open(RegisterKind.Quorum, ["a"]));
        Assert.True(_log.Machine.Epochs.State.IsRunning);

        var again = _log.One(0, Command.Increment(B("n"), 5).In(session, 1, isRetry: true));
        Assert.Equal((counted.Code, counted.Version, "5"), (again.Code, again.Version, Text(again.Value)));
        Assert.Equal(kept, _log.One(0, Command.Put(B("k"), B("v")).Under("key")));
        Assert.Equal(ResultCode.InOtherMode, _log.One(0, Command.Put(B("k"), B("other")).Under("key")).Code);
        Assert.Equal(ResultCode.InOtherMode, _log.One(0, Command.Increment(B("n"), 5).In(session, 2, isRetry: true)).Code);
        Assert.Equal(ResultCode.InOtherMode, _log.One(0, Command.Increment(B("m"), 5).In(session, 1, isRetry: true)).Code);
        Assert.Equal(ResultCode.InOtherMode, _log.One(0, Opening()).Code);
        Assert.Equal(ResultCode.InOtherMode, _log.One(0, Command.Increment(B("n"), 5)).Code);

        // This replica can't decide about sessions that it may not know yet, or that another shard opened.
        var later = new SessionId(new LogIndex(open.Value + 1), 0);
        Assert.Equal(ResultCode.NotLeader, _log.Machine.WhileEpochRuns(Command.Put(B("n"), B("1")).In(later, 1)).Code);
        var foreign = new WriteIdentity.InSession(session, 7, 0, IsRetry: true, new GroupId(77));
        Assert.Equal(ResultCode.NotLeader, _log.Machine.WhileEpochRuns(Command.Put(B("n"), B("1")) with { WriteIdentity = foreign }).Code);

        // A late attempt after the epoch finds no session.
        Step(new EpochStep.Seal(new RegisterEpoch(open.Value), ShardMode.Raft));
        Step(new EpochStep.Merge(new RegisterEpoch(open.Value), [], IsLast: true));
        Assert.Equal((0, 0L), (_log.Machine.SessionCount, _log.Machine.RecordedResultCount));
        Assert.Equal(ResultCode.SessionExpired, _log.One(0, Command.Increment(B("n"), 5).In(session, 2, isRetry: true)).Code);
        Assert.Equal("5", _log.Get("n"));
        Assert.Equal(kept, _log.One(0, Command.Put(B("k"), B("v")).Under("key")));
        var fresh = _log.Open(0);
        Assert.Equal("10", Text(_log.One(0, Command.Increment(B("n"), 5).In(fresh, 1)).Value));
    }

    private LogIndex Step(EpochStep step) => Append(EpochStepCodec.Encode(step));

    private void Step(ShardLogEntry step) => Append(ShardLogCodec.Encode(0, step));

    private LogIndex Append(byte[] payload)
    {
        var index = _log.Machine.LastApplied.Next;
        _log.Apply(new Entry(index, new Term(1), EntryKind.Command, payload), null);
        return index;
    }
}
