using Flotilla.Registers;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Hosting.Epochs;
using Flotilla.Storage.Checkpoints;

namespace Flotilla.Simulation.Nodes;

/// <content>
/// Registers: their records are in the same log and batch as entries, behind those of the same flush. Checkpoints are written
/// beside the snapshots when the records that they replace are durable. Only then the log releases these records.
/// </content>
public sealed partial class SimulatedNode
{
    private readonly List<(HostedReplica Replica, RegisterEffect.Persist Persist)> _registersToPersist = [];
    private readonly List<(HostedReplica Replica, RegisterCheckpoint Checkpoint)> _checkpointsToTake = [];
    private readonly List<(HostedReplica Replica, ulong Through)> _registersToRelease = [];
    private readonly List<(HostedReplica Replica, RegisterCheckpoint Checkpoint, ulong Through)> _checkpointsToWrite = [];
    private RegisterBatch _registersBeingSynced = RegisterBatch.Empty;
    private CheckpointStore? _checkpoints;

    private bool RegistersWait => _registersToPersist.Count > 0 || _checkpointsToTake.Count > 0;

    private void CarryRegisters(HostedReplica hosted, ReplicaOutput output)
    {
        if (output.RegisterPersist is { } persist)
        {
            foreach (var invariant in _world.Invariants)
            {
                invariant.Registering(hosted, persist);
            }

            hosted.Registers.Emitted(persist);
            _registersToPersist.Add((hosted, persist));
            if (_world.Transcript.On)
            {
                _world.Say(hosted, Transcript.Describe(persist));
            }
        }

        if (hosted.Registers.WantsCheckpoint(_world.Options.CheckpointBytes))
        {
            hosted.Registers.CheckpointUnderWay = true;
            _checkpointsToTake.Add((hosted, hosted.Replica.Registers.TakeRegisterCheckpoint()));
        }

        foreach (var send in output.RegisterSends)
        {
            if (send.After.Value <= hosted.Registers.Durable.Value)
            {
                _world.Send(hosted, send);
            }
            else
            {
                hosted.Registers.WaitingSends.Add(send);
            }
        }
    }

    private RegisterBatch TakeRegisters()
    {
        var batch = new RegisterBatch([.. _registersToPersist], [.. _checkpointsToTake], [.. _registersToRelease]);
        ForgetRegisters();
        return batch;
    }

    private void WriteRegisters()
    {
        foreach (var (hosted, persist) in _registersBeingSynced.Persists)
        {
            var number = _wal!.AppendRegisters(hosted.Genesis.Group, RegisterRecordCodec.Encode(persist.Records));
            if (number != hosted.Registers.NumberOf(persist.Number))
            {
                throw new SimulationException(
                    $"{hosted.Name}: the log calls persist {persist.Number} {number} and not {hosted.Registers.NumberOf(persist.Number)}");
            }
        }

        foreach (var (hosted, through) in _registersBeingSynced.Releases.Where(static r => !r.Replica.IsGone))
        {
            _wal!.ReleaseRegisters(hosted.Genesis.Group, through);
        }
    }

    private void RegistersSynced()
    {
        var done = _registersBeingSynced;
        _registersBeingSynced = RegisterBatch.Empty;
        foreach (var group in done.Persists.GroupBy(static p => p.Replica))
        {
            var hosted = group.Key;
            foreach (var (_, persist) in group)
            {
                hosted.Registers.Acknowledged(persist);
            }

            var number = hosted.Registers.Durable;
            var ready = hosted.Registers.WaitingSends.FindAll(s => s.After.Value <= number.Value);
            hosted.Registers.WaitingSends.RemoveAll(s => s.After.Value <= number.Value);
            foreach (var send in ready)
            {
                _world.Send(hosted, send);
            }

            Post(hosted, (replica, clock) => replica.Registers.RegistersPersisted(number, clock));
        }

        foreach (var (hosted, checkpoint) in done.Checkpoints.Where(static c => !c.Replica.IsGone))
        {
            var through = hosted.Registers.NumberOf(checkpoint.Through);
            var boot = Boot;
            _checkpointsToWrite.Add((hosted, checkpoint, through));
            _world.Scheduler.After(_chance.Between(500, 200_000), () =>
            {
                if (Up && boot == Boot)
                {
                    WriteCheckpoint(hosted, checkpoint, through);
                }
            });
        }
    }

    private void WriteCheckpoint(HostedReplica hosted, RegisterCheckpoint checkpoint, ulong through)
    {
        _checkpointsToWrite.RemoveAll(c => c.Replica == hosted);
        hosted.Registers.CheckpointUnderWay = false;
        if (hosted.IsGone || through == 0)
        {
            return;
        }

        try
        {
            RegisterDisk.WriteAsync(_checkpoints!, hosted.Genesis.Group, through, checkpoint).GetAwaiter().GetResult();
            _world.Count("checkpoint");
            hosted.Registers.Forgot();
            _registersToRelease.Add((hosted, through)); // With the next batch.
        }
        catch (IOException e)
        {
            _world.Count("failed checkpoint");
            _world.Say(hosted, $"could not write a checkpoint: {e.Message}");
        }
    }

    // The process is about to end, perhaps while it writes a checkpoint.
    private void InterruptCheckpoints()
    {
        if (_checkpointsToWrite.Count > 0 && _chance.Hit(0.5))
        {
            _world.Count("torn checkpoint");
            Disk.PowerOffAfter(_chance.Below(5));
            var (hosted, checkpoint, through) = _checkpointsToWrite[0];
            WriteCheckpoint(hosted, checkpoint, through);
        }

        _checkpointsToWrite.Clear();
        _registersBeingSynced = RegisterBatch.Empty;
        ForgetRegisters();
    }

    private void ForgetRegisters()
    {
        _registersToPersist.Clear();
        _checkpointsToTake.Clear();
        _registersToRelease.Clear();
    }

    // Streams between processes break and are opened again. Each new stream names its process.
    private void Introduce()
    {
        var boot = Boot;
        foreach (var other in _world.Nodes.Where(other => other != this && _world.Options.Registers))
        {
            var incarnation = Incarnation;
            _world.Network.Send(Number, other.Number, () =>
            {
                foreach (var hosted in other.Replicas)
                {
                    other.Post(hosted, (replica, clock) => replica.Registers.HeardOf(Id, incarnation, clock));
                }
            });
        }

        if (_world.Options.Registers)
        {
            _world.Scheduler.After(_chance.Between(300_000, 900_000), () =>
            {
                if (Up && boot == Boot)
                {
                    Introduce();
                }
            });
        }
    }

    private sealed record RegisterBatch(
        IReadOnlyList<(HostedReplica Replica, RegisterEffect.Persist Persist)> Persists,
        IReadOnlyList<(HostedReplica Replica, RegisterCheckpoint Checkpoint)> Checkpoints,
        IReadOnlyList<(HostedReplica Replica, ulong Through)> Releases)
    {
        public static RegisterBatch Empty { get; } = new([], [], []);
    }
}
