using System.Security.Cryptography;
using System.Text;

namespace Flotilla.Cli.Bench;

/// <summary>The kind of an operation.</summary>
internal enum OperationKind
{
    /// <summary>Reads a record.</summary>
    Get,

    /// <summary>Writes a record, which may be new.</summary>
    Put,

    /// <summary>Reads the first records with a prefix.</summary>
    Scan,

    /// <summary>Reads a record, then writes it.</summary>
    ReadModifyWrite,
}

/// <summary>One operation.</summary>
/// <param name="Kind">The kind.</param>
/// <param name="Key">The key, or the prefix of a scan.</param>
/// <param name="Value">The value to write, or null.</param>
/// <param name="Limit">The most records that a scan reads.</param>
internal readonly record struct BenchOperation(OperationKind Kind, byte[] Key, byte[]? Value = null, int Limit = 0);

/// <summary>Chooses operations as the plan describes. Thread-safe, since each caller has its own random generator.</summary>
internal sealed class OperationSource(BenchPlan plan)
{
    private const int LongestScan = 100;
    private readonly Workload _workload = plan.Workload;
    private readonly KeyChooser _keys = new(plan.Keys, plan.KeyBytes, plan.Workload.Popularity);
    private readonly string _runId = RandomNumberGenerator.GetHexString(8, lowercase: true);
    private int _keyCount = plan.Keys;
    private long _valueCount;

    /// <summary>The put that creates a record before the run.</summary>
    public BenchOperation Fill(int number, Random random) => new(OperationKind.Put, _keys.KeyOf(number), Value(random));

    /// <summary>The next operation.</summary>
    public BenchOperation Next(Random random)
    {
        // Each kind of operation owns a part of the range from 0 to 1. Subtract the parts in turn, to find the one that was drawn.
        var draw = random.NextDouble();
        draw -= _workload.Inserts;
        if (draw < 0)
        {
            return Fill(Interlocked.Increment(ref _keyCount) - 1, random);
        }

        var key = _keys.KeyOf(_keys.Next(random, Volatile.Read(ref _keyCount)));
        draw -= _workload.Gets;
        if (draw < 0)
        {
            return new(OperationKind.Get, key);
        }

        draw -= _workload.Scans;
        if (draw < 0)
        {
            // Without its last two digits a key is the prefix of a hundred keys.
            return new(OperationKind.Scan, key[..Math.Max(1, key.Length - 2)], Limit: random.Next(1, LongestScan + 1));
        }

        return new(draw < _workload.ReadModifyWrites ? OperationKind.ReadModifyWrite : OperationKind.Put, key, Value(random));
    }

    /// <summary>Every written value is unique, so that a checker knows which write a read has seen.</summary>
    private byte[] Value(Random random)
    {
        var value = new byte[random.Next(plan.ValueBytes.Min, plan.ValueBytes.Max + 1)];
        Array.Fill(value, (byte)'.');
        var uniqueText = Encoding.ASCII.GetBytes($"{_runId}-{Interlocked.Increment(ref _valueCount)}");
        uniqueText.AsSpan(0, Math.Min(uniqueText.Length, value.Length)).CopyTo(value);
        return value;
    }
}
