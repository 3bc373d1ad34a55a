using System.Buffers;
using Flotilla.Primitives;
using Flotilla.Registers;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Image;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.Requests.Transactions;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Watching;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Shards.Tests.Redis;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using static Flotilla.Shards.Tests.Harness.Words;
using static Flotilla.Shards.Tests.Transactions.StepWords;

namespace Flotilla.Shards.Tests.Transactions;

/// <summary>What the steps of transactions do to a shard's state.</summary>
public sealed class StepTests
{
    private readonly LogOf _log = new(FormatLevel.Newest);

    [Fact]
    public void A_part_locks_its_keys_and_a_late_copy_of_it_is_dropped()
    {
        var prepared = Run(Prepare(1, Count("a", "b")));
        Assert.Equal((ResultCode.Locked, "NotFound"), (Run(Command.Put(B("b"), B("9"))).Code, _log.Get("b")));
        Assert.IsType<Reason.Conflict>(Run(Decide(2, Count("c", "b"))).Reason);
        _log.Apply(0, Commit(1, prepared), Prepare(1, Count("a", "b")), Commit(1, prepared));
        Assert.Equal(("1", "1", true), (_log.Get("a"), _log.Get("b"), _log.Machine.Transactions.IsEmpty));
        Assert.Equal(_log.Machine.Get(B("b")).Version, AtomicBatch.ResultsOf(TransactionStep.PreparedIn(prepared).Result)[1].Version);
    }

    [Fact]
    public void An_attempt_is_decided_once_also_when_its_decision_is_forgotten()
    {
        Assert.False(SaysCommitted(Run(Abort(1))));
        Assert.Equal(ResultCode.Ok, Run(Decide(2, Count("a"))).Code);
        Assert.All(
            _log.Apply(0, Decide(1, Count("a")), Decide(2, Count("a"))), static result => Assert.IsType<Reason.Conflict>(result.Reason));
        Run(Forget(2, Here));
        Assert.True(SaysCommitted(Run(Abort(2))));
        _log.Apply(0, Forget(1, default), Forget(2, There));
        Assert.All(
            _log.Apply(0, Decide(1, Count("a")), Decide(2, Count("a"))),
            static result => Assert.Equal(new Reason.Conflict(Floor: 3), result.Reason));
        Assert.Equal(("1", true), (_log.Get("a"), _log.Machine.Transactions.IsEmpty));
    }

    [Fact]
    public void A_session_stores_a_conflict_and_an_idempotency_key_only_a_result()
    {
        var inSession = Decide(2, Count("a")).In(_log.Open(0), 1);
        _log.Apply(0, Prepare(1, Count("a")), inSession, Decide(3, Count("a")).Under("key"), Drop(1));
        Assert.IsType<Reason.Conflict>(Run(inSession).Reason);
        Assert.Equal(Attempt(4).Mark, Run(Decide(4, Count("a")).Under("key")).Version);
        Assert.Equal(Attempt(4).Mark, Run(Decide(5, Count("a")).Under("key")).Version);
        Assert.Equal("1", _log.Get("a"));
    }

    [Fact]
    public void A_part_holds_up_a_Freeze()
    {
        var slots = _log.Machine.Ownership.Slots.Only(SlotSet.Of([Slot.Of(B("b"))]));
        Assert.True(_log.Step(0, new ShardLogEntry.Begin(Here.Group, There.Shard, There.Group, slots)));
        var freeze = new ShardLogEntry.Freeze(_log.Machine.LastApplied);
        Run(Prepare(1, Count("a", "b")));
        Assert.False(_log.Step(0, freeze));
        Run(Drop(1));
        Assert.True(_log.Step(0, freeze));
        Assert.IsType<Reason.Conflict>(Run(Prepare(2, Count("a", "b"))).Reason);
    }

    [Fact]
    public void A_part_holds_up_an_epoch_and_an_anchor_answers_during_one()
    {
        _log.Apply(0, Prepare(1, Count("a")), Decide(2, Count("b")));
        _log.Step(0, new ShardLogEntry.SetMode(ShardMode.Quorum));
        Assert.False(_log.Machine.MayOpen(RegisterKind.Quorum));
        Run(Drop(1));
        _log.Step(EpochWords.Open());
        Assert.Equal(ResultCode.InOtherMode, Run(Prepare(3, Count("a"))).Code);
        Assert.True(SaysCommitted(Run(Abort(2))));
    }

    [Theory]
    [InlineData("PERSIST {t}l", "{t}l", ":1")]
    [InlineData("RENAME {t}l {t}m,PERSIST {t}m", "{t}m", ":1")]
    [InlineData("RPUSH {t}l more", "{t}l", ":0")]
    public void A_locked_list_on_disk_expires_only_after_its_Finish(string commands, string key, string left)
    {
        var two = new TwoReplicas { Head = new BatchHead(BatchForm.SubBatch, default) };
        two.Multi($"RPUSH {{t}}l {string.Join(' ', Enumerable.Range(0, 3000))}", "PEXPIRE {t}l 10");
        var share = RedisBatch.Of([.. commands.Split(',').Select(Batches.ArgumentsOf)], [], new BatchHead(BatchForm.Transaction, default));
        var prepared = two.Apply(Prepare(1, share))[0];
        two.NowMs += 1000;
        two.Apply();
        Assert.NotEqual(0, two.CollectGarbage());
        two.Apply(Commit(1, prepared));
        two.Apply();
        Assert.Equal(left == ":0", two.CollectGarbage() == 0);
        Assert.Equal((left, left), (two.Run($"LREM {key} 0 1500"), two.Run($"DEL {key}")));
        Assert.Equal((0, 0), (two.CollectGarbage(), two.Cold.Records.Count));
    }

    [Fact]
    public void An_image_keeps_parts_decisions_the_floor_and_long_results()
    {
        var prepared = Run(Prepare(1, Command.Atomic([Command.Put(B("a"), new byte[600_000], 50), Command.Delete(B("b"))])));
        var others = Enumerable.Range(1, 999).Select(static i => new CommandResult(default, new(1, 0, (ulong)i, 0), B($"{long.MinValue}")));
        var large = (TransactionStep.Of(Decide(3, Count("c"))) with { Results = [null, .. others] }).ToCommand().Under("key");
        var first = _log.Apply(0, large, Abort(2), Forget(2, default))[0];
        var (writer, reader, block) = (new ImageWriter(_log.Machine.TakeImage(default)), new ImageReader(), new ArrayBufferWriter<byte>());
        for (; writer.TryWrite(block); block.Clear())
        {
            reader.Read(block.WrittenMemory);
        }

        reader.Machine.Level = FormatLevel.Newest;
        var (results, restored) = (_log.Apply(1, large, Count("b"), Commit(1, prepared), Abort(3)), new List<CommandResult>());
        new EntryRun(reader.Machine).Begin(_log.Entries[^1], restored);
        Assert.Equal(results.Select(Printed), restored.Select(Printed), StringComparer.Ordinal);
        Assert.Equal((Printed(first), _log.Machine.StateDigest()), (Printed(restored[0]), reader.Machine.StateDigest()));
        Assert.Equal(others.Select(Printed), AtomicBatch.ResultsOf(first)[1..].Select(Printed), StringComparer.Ordinal);
    }

    [Theory]
    [InlineData(true, "a=1 0, b=2 0, a=3 1, b=4 1, a=5 2, b=6 2")]
    [InlineData(false, "")]
    public void An_image_keeps_the_overwritten_values_of_a_part_and_watchers_get_them_at_its_commit(bool commits, string expected)
    {
        var share = RedisBatch.Of([Batches.ArgumentsOf("MSET a 5 b 6")], [], new BatchHead(BatchForm.Transaction, default));
        var step = new TransactionStep(StepKind.Prepare, Attempt(1), Here.Group, share) { Overwritten = [B("1"), B("2"), B("3"), B("4")] };
        var prepared = Run(step.ToCommand() with { MaxValueBytes = 100 });
        var reader = new ImageReader();
        var block = new ArrayBufferWriter<byte>();
        for (var writer = new ImageWriter(_log.Machine.TakeImage(default)); writer.TryWrite(block); block.Clear())
        {
            reader.Read(block.WrittenMemory);
        }

        var restored = reader.Machine;
        restored.Level = FormatLevel.Newest;
        restored.Events = new EventLog(1 << 20, restored.LastApplied);
        Run(commits ? Commit(1, prepared) : Drop(1));
        new EntryRun(restored).Begin(_log.Entries[^1], results: null);
        var events = new List<ShardEvent>();
        restored.Events.Read(restored.Events.Floor, restored.LastApplied, default, 1 << 20, 1 << 20, events, out _);
        Assert.Equal(expected, string.Join(", ", events.Select(static one => $"{Text(one.Key)}={Text(one.Value)} {one.Version.Sub}")));
    }

    [Fact]
    public void Pages_show_that_a_missing_key_came_and_went()
    {
        var request = ScanOf() with { Keys = [B("a")] };
        var before = _log.Machine.Scan(request).Absences;
        _log.Apply(0, Count("b"), Command.Delete(B("b")));
        Assert.Equal(before, _log.Machine.Scan(request).Absences);
        _log.Apply(0, Count("a"), Command.Delete(B("a")));
        Assert.NotEqual(before, _log.Machine.Scan(request).Absences);
    }

    private CommandResult Run(Command command) => _log.One(0, command);
}
