using Flotilla.Registers;
using Flotilla.Shards.Hosting.Epochs;

namespace Flotilla.Shards.Tests.Harness;

/// <summary>
/// The register records and the checkpoint on one replica's disk. Writes that were not synced are lost with the process.
/// </summary>
internal sealed class RegisterDiskOf
{
    private readonly List<(PersistNumber Number, IReadOnlyList<RegisterRecord> Records)> _records = [];
    private RegisterCheckpoint? _checkpoint;

    public Queue<RegisterEffect.Persist> Requested { get; } = new();

    public List<RegisterSend> Held { get; } = [];

    public ulong Durable { get; private set; }

    /// <summary>How many writes it has completed, over all starts.</summary>
    public ulong Kept { get; private set; }

    /// <summary>Completes the oldest write, after encoding and decoding it.</summary>
    public PersistNumber Store()
    {
        var persist = Requested.Dequeue();
        _records.Add((persist.Number, RegisterRecordCodec.Decode(RegisterRecordCodec.Encode(persist.Records))));
        Durable = persist.Number.Value;
        Kept++;
        return persist.Number;
    }

    /// <summary>Stores a checkpoint, and removes the records that it replaces.</summary>
    public void Keep(RegisterCheckpoint checkpoint)
    {
        _checkpoint = checkpoint;
        _records.RemoveAll(r => r.Number.Value <= checkpoint.Through.Value);
    }

    /// <summary>What is durable now, as a disk of its own.</summary>
    public RegisterDiskOf Copy()
    {
        var copy = new RegisterDiskOf { Kept = Kept, _checkpoint = _checkpoint };
        copy._records.AddRange(_records);
        return copy;
    }

    /// <summary>What a new process reads from the disk.</summary>
    public RegisterRecovery Recovery()
    {
        Requested.Clear();
        Held.Clear();
        Durable = 0;
        var recovery = _checkpoint is { } checkpoint
            ? new RegisterRecovery(checkpoint.Milestones, checkpoint.Items)
            : new RegisterRecovery();
        _records.ForEach(r => r.Records.ToList().ForEach(recovery.Apply));

        // A new process counts its writes from 1, so all older records get the number 0.
        for (var i = 0; i < _records.Count; i++)
        {
            _records[i] = (new PersistNumber(0), _records[i].Records);
        }

        return recovery;
    }
}
