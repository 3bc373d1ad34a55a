using System.Buffers;
using Flotilla.Data.Cache;
using Flotilla.Primitives;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Image;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Watching;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Storage.Records;
using Flotilla.Testing;
using Flotilla.Testing.Records;
using Flotilla.Topology;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests;

/// <summary>What checkpoints write of idempotency keys and events.</summary>
public sealed class HeadSectionTests
{
    [Fact]
    public void Only_new_ones_are_written()
    {
        using var disk = new SimulatedRecordDisk(new SimulatedDisk());
        var shard = new Shard(new RecordStores(disk));
        shard.Put(20_000);
        shard.Save();
        var before = disk.Bytes;
        shard.Put(100);
        shard.Save();
        Assert.InRange(disk.Bytes - before, 10_000, 100_000);
    }

    [Fact, Slow]
    public void Those_that_have_ended_leave_the_disk_also_after_jumps_of_the_time()
    {
        using var disk = new SimulatedRecordDisk(new SimulatedDisk());
        var shard = new Shard(new RecordStores(disk));
        for (var round = 0; round < 30; round++)
        {
            shard.NowMs += round % 10 == 4 ? 1_000_000 : 4000;
            shard.Put(round < 15 ? 700 : 100);
            shard.Save(withEvents: round % 5 != 4);
        }

        disk.Compact([], [], TestContext.Current.CancellationToken);
        Assert.InRange(disk.Bytes, 10_000, 60_000);
    }

    private sealed class Shard
    {
        private readonly RecordStores _stores;
        private readonly LogOf _log;
        private int _puts;

        public Shard(RecordStores stores)
        {
            _stores = stores;
            _log = new LogOf(stores.Create().Records, AllSlots, FormatLevel.Newest);
            _log.Machine.Events = new EventLog(2 << 20, default);
        }

        public long NowMs { get; set; } = 1000;

        public void Put(int count)
        {
            for (var entry = 0; entry < count / 100; entry++)
            {
                var terms = new ReplicaOptions().IdempotencyKeys with { LifeMs = entry % 2 == 0 ? 30_000 : 20_000 };
                var put = Command.Put(B("a"), new byte[100]);
                _log.Apply(NowMs, [.. Enumerable.Range(0, 100).Select(_ => put.Under($"k{_puts++}", terms))]);
            }
        }

        /// <summary>Writes a checkpoint, and checks what a start would find.</summary>
        public void Save(bool withEvents = true)
        {
            var machine = _log.Machine;
            var image = machine.TakeImage(default);
            var checkpoint = new StateCheckpoint(image.LastApplied, image.LastTerm, image.Changes!, new Head(image, machine, withEvents));
            _stores.Commit(ReplicaCheckpoint.Of(default, checkpoint, new ArrayBufferWriter<byte>()));
            checkpoint.Changes.Committed();

            var state = _stores.StateOf(default)!;
            var found = Head.Read(_stores.HeadOf(state), new CachedStore(state.Store, new CheckedSlabs(), state.Sizes)).Machine;
            Assert.Equal(KeysOf(machine), KeysOf(found));
            Assert.Equal(withEvents ? EventsOf(machine) : "", EventsOf(found));
        }

        private static ulong KeysOf(StateMachine machine)
        {
            var hash = new StableHash(0);
            machine.IdempotencyKeys.AddTo(ref hash);
            return hash.Value;
        }

        private static string EventsOf(StateMachine machine) => string.Concat((machine.Events?.Save() ?? [])
            .Where(static saved => !saved.Segment.IsEmpty)
            .Select(static saved => $"{saved.Before} {Convert.ToBase64String(saved.Segment.Span)}"));
    }
}
