using Flotilla.Raft;
using Flotilla.Shards;

namespace Flotilla.Simulation.Nodes;

/// <content>The node's disk: it writes one batch at a time for all replicas, may be interrupted during a batch, and is read at a
/// start.</content>
public sealed partial class SimulatedNode
{
    private const int RelievedSegments = 1;
    private const long RewrittenBytes = 1000;

    private void StartSync()
    {
        if (_syncing || (_toForget.Count == 0 && !RegistersWait && !_toPersist.Exists(p => p.Persist.MustSync)))
        {
            return;
        }

        _syncing = true;
        _beingSynced = [.. _toPersist];
        _beingReleased = [.. _toRelease];
        _beingForgotten = [.. _toForget];
        _registersBeingSynced = TakeRegisters();
        _toForget.Clear();
        _toPersist.Clear();
        _toRelease.Clear();
        var boot = Boot;
        _world.Scheduler.At(Timing.SyncEndsAt(_world.Scheduler.NowUs), () => EndSync(boot));
    }

    private void EndSync(int boot)
    {
        if (!Up || boot != Boot)
        {
            return;
        }

        if (Timing.StalledUntilUs > _world.Scheduler.NowUs)
        {
            _world.Scheduler.At(Timing.StalledSyncEndsAt(_world.Scheduler.NowUs), () => EndSync(boot));
            return;
        }

        try
        {
            WriteBatch();
        }
        catch (IOException e)
        {
            // A failed sync is final: the process exits. The machine loses power too, because its page cache is no more reliable than the
            // disk.
            _world.Say(this, $"cannot write: {e.Message}");
            _syncing = false;
            Stop(power: true);
            _world.Scheduler.After(_chance.Between(100_000, 2_000_000), () => _world.StartIfDown(this));
            return;
        }

        _syncing = false;
        Batches++;
        var done = _beingSynced;
        _beingSynced = [];
        foreach (var group in done.GroupBy(p => p.Replica))
        {
            var hosted = group.Key;
            var sequence = group.Last().Persist.Sequence;
            hosted.Acknowledged(sequence);
            var ready = hosted.WaitingSends.FindAll(s => s.After.Value <= sequence.Value);
            hosted.WaitingSends.RemoveAll(s => s.After.Value <= sequence.Value);
            foreach (var send in ready)
            {
                Send(hosted, send);
            }

            Post(hosted, (replica, clock) => replica.Persisted(sequence, clock));
        }

        RegistersSynced();
        Relieve();
        StartSync();
    }

    /// <summary>
    /// Frees the log's oldest segment, as a node does, only sooner: a group takes a snapshot, or writes a few entries again.
    /// </summary>
    private void Relieve()
    {
        if (_wal!.SegmentCount <= RelievedSegments
            || _wal.OldestPins().FirstOrDefault(static pin => pin.Through > LogIndex.Zero) is not { Bytes: > 0 } pin)
        {
            return;
        }

        if (pin.Bytes <= RewrittenBytes && _wal.Keep(pin.Group) is { } kept)
        {
            _world.Count("entries appended again");
            if (!_wal.Read(kept) || !_wal.Rewrite(kept))
            {
                throw new SimulationException($"{Id}: entries {kept.First} to {kept.Last} of {pin.Group} can't be appended again");
            }
        }
        else if (Replicas.FirstOrDefault(hosted => hosted.Genesis.Group == pin.Group) is { } hosted)
        {
            _world.Count("log let go");
            var older = _wal.LastInOlderHalf(pin.Group);
            Post(hosted, (replica, clock) => replica.Saves.LetGo(pin.Through, older, clock));
        }
    }

    private void WriteBatch()
    {
        foreach (var (hosted, persist) in _beingSynced)
        {
            _wal!.Append(hosted.Genesis.Group, persist);
        }

        WriteRegisters();
        foreach (var (hosted, through) in _beingReleased)
        {
            _wal!.Release(hosted.Genesis.Group, through);
        }

        foreach (var group in _beingForgotten)
        {
            _wal!.Forget(group);
        }

        _wal!.Sync();
    }

    private void WriteUnacknowledged()
    {
        if (_chance.Hit(0.8))
        {
            Disk.PowerOffAfter(_chance.Below(4));
        }

        try
        {
            WriteBatch();
        }
        catch (IOException)
        {
            // Expected: the simulated disk decides what is left of the batch.
            _world.Count("torn batch");
        }
    }

    private LogMirror ReadLog(ShardGenesis shard, RaftRecovery recovered)
    {
        var log = new LogMirror();
        log.ResetTo(_world.Committed.Prefix(shard.Shard, Incarnation, recovered.Base));
        while (log.Last < recovered.LastIndex)
        {
            var entries = new List<Entry>();
            if (!_wal!.TryRead(shard.Group, log.Last.Next, recovered.LastIndex, 1 << 20, entries))
            {
                throw new SimulationException(
                    $"{Id}: the log of {shard.Shard} ends at {recovered.LastIndex}, but {log.Last.Next} cannot be read");
            }

            log.Write(entries);
        }

        return log;
    }
}
