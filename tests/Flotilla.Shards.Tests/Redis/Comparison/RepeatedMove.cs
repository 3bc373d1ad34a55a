using Flotilla.Data;
using Flotilla.Shards.Drivers.Moves;
using Flotilla.Shards.State.ExactlyOnce;
using Flotilla.Shards.State.Moves;
using Flotilla.Shards.State.Records;
using Flotilla.Testing.Records;
using Flotilla.Topology;

namespace Flotilla.Shards.Tests.Redis.Comparison;

/// <summary>
/// Sends all records of a store as the source of a slot move does, again and again, while commands change them: a scan, early rounds, and
/// rounds of changes. At the end of each move, the target must have the model's records, and the source their digest.
/// </summary>
/// <param name="source">The records that move.</param>
/// <param name="model">The same records in a plain tree.</param>
/// <param name="serveDisk">Evicts from the source's cache, and answers its reads.</param>
internal sealed class RepeatedMove(ChecksummedStore source, IRecordView model, Action serveDisk)
{
    private const int ChunkBytes = 2000;
    private const int VisitsPerStep = 5;
    private const int MaxStepsWhileFrozen = 100_000;
    private const int StepsBetweenMoves = 200; // Pages are edited in place only while no move runs.

    private readonly Random _random = new(2);
    private readonly KeyImage _noKeys = new IdempotencyTable().Snapshot();
    private readonly BTree _target = new();
    private MoveContent? _content;
    private int _restingSteps;

    /// <summary>The number of moves that have ended.</summary>
    public int Arrivals { get; private set; }

    /// <summary>Begins a move, or continues it. Call it between two entries.</summary>
    public void Step()
    {
        if (_restingSteps > 0)
        {
            _restingSteps--;
            return;
        }

        if (_content is null)
        {
            _content = new MoveContent(source, SlotEpochs.Of(SlotSet.All, SlotEpoch.First));
            source.Moving.Add(_content.Records);
            _content.SendAll(_noKeys);
        }
        else if (_content.IsDone && _random.Next(20) == 0)
        {
            Finish(_content);
            return;
        }
        else if (_content.IsDone)
        {
            _content.SendChanges(_noKeys);
        }
        else if (!_content.SendsRound && _random.Next(10) == 0)
        {
            _content.BeginEarlyRound();
        }

        Send(_content);
    }

    // The last round runs while the slots are frozen, so no entry comes in between.
    private void Finish(MoveContent content)
    {
        content.SendChanges(_noKeys);
        for (var steps = 0; !content.IsDone; steps++)
        {
            Assert.True(steps < MaxStepsWhileFrozen, "The last round gets no further.");
            Send(content);
        }

        Assert.Equal(RecordLines.Of(model), RecordLines.Of(_target));
        var expected = default(DigestSum);
        model.Visit([], ref expected);
        Assert.Equal(expected.Sum, content.Records.Digests.Aggregate(static (sum, digest) => sum + digest));

        source.Moving.Clear();
        _target.Clear();
        _content = null;
        _restingSteps = StepsBetweenMoves;
        Arrivals++;
    }

    private void Send(MoveContent content)
    {
        var visits = VisitsPerStep;
        foreach (var item in content.Next(ChunkBytes, ref visits) is { } chunk ? Chunk.Read(chunk) : [])
        {
            if (item.Kind == ChunkItemKind.Record)
            {
                _target.Put(item.Key.Span, item.Value.Span, item.Version, item.ExpiresAtMs);
            }
            else
            {
                Assert.Equal(ChunkItemKind.Gone, item.Kind);
                _target.Remove(item.Key.Span);
            }
        }

        serveDisk();
    }

    private struct DigestSum : IRecordVisitor
    {
        public UInt128 Sum { get; private set; }

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Data.Version version, long expiresAtMs)
        {
            Sum += ItemDigest.OfRecord(key, value, version, expiresAtMs);
            return true;
        }
    }
}
