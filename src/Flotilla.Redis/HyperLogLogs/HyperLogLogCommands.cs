using Flotilla.Data;
using Flotilla.Redis.Elements;

namespace Flotilla.Redis.HyperLogLogs;

/// <summary>
/// <c>PFADD</c>, <c>PFCOUNT</c> and <c>PFMERGE</c>. Redis's <c>PFCOUNT</c> caches its result in the value. Flotilla's does not, so that the
/// command stays a read.
/// </summary>
internal static class HyperLogLogCommands
{
    private const string OtherString = "WRONGTYPE Key is not a valid HyperLogLog string value.";
    private const string Corrupt = "INVALIDOBJ Corrupted HLL object detected";

    /// <summary>The steps for reading or writing one value. Part of the format.</summary>
    private const int StepsPerPass = 256;

    /// <summary>The most elements that are sorted into the runs of a sparse value. For more, decoding its registers is cheaper.</summary>
    private const int MaxSortedElements = 256;

    public static void Add(DataRun call)
    {
        if (!TryFind(call, 1, out var old))
        {
            return;
        }

        if (old is { } stored && IsDense(stored))
        {
            AddToDense(call, stored);
        }
        else if (!TryAddToRuns(call, old))
        {
            AddToRegisters(call, old);
        }
    }

    public static void Count(DataRun call)
    {
        var union = new HyperLogLog(stackalloc byte[HyperLogLog.Size]);
        for (var at = 1; at < call.Count; at++)
        {
            if (!TryFind(call, at, out var source) || !TryMerge(call, source, union))
            {
                return;
            }
        }

        call.Spend(StepsPerPass);
        call.Reply.Number(union.Estimate());
    }

    public static void Merge(DataRun call)
    {
        var union = new HyperLogLog(stackalloc byte[HyperLogLog.Size]);
        if (!TryFind(call, 1, out var old) || !TryMerge(call, old, union))
        {
            return;
        }

        var isDense = IsDense(old);
        for (var at = 2; at < call.Count; at++)
        {
            if (!TryFind(call, at, out var source) || !TryMerge(call, source, union))
            {
                return;
            }

            isDense |= IsDense(source);
        }

        if (TrySave(call, old, HyperLogLogFormat.Write(union.Registers, isDense)))
        {
            call.Reply.Ok();
        }
    }

    // Reads only the registers of the elements, and copies the value only if one of them rises.
    private static void AddToDense(DataRun call, Record old)
    {
        byte[]? changed = null;
        for (var at = 2; at < call.Count; at++)
        {
            SpendOnElement(call, at);
            var (index, rank) = HyperLogLog.PlaceOf(call[at].Span);
            if (rank > HyperLogLogFormat.RankIn(changed is null ? old.Value.Span : changed, index))
            {
                changed ??= HyperLogLogFormat.CopyDense(old.Value.Span);
                HyperLogLogFormat.SetRank(changed, index, rank);
            }
        }

        if (changed is null || TrySave(call, old, changed))
        {
            call.Reply.Number(changed is null ? 0 : 1);
        }
    }

    // Adds to a sparse or missing value without decoding its registers. False if that is not possible; nothing was done then.
    private static bool TryAddToRuns(DataRun call, Record? old)
    {
        var elementCount = call.Count - 2;
        if (elementCount > MaxSortedElements)
        {
            return false;
        }

        Span<(int Index, int Rank)> places = stackalloc (int, int)[elementCount];
        for (var i = 0; i < places.Length; i++)
        {
            places[i] = HyperLogLog.PlaceOf(call[2 + i].Span);
        }

        places.Sort();
        if (!HyperLogLogFormat.TryRaiseSparse(old.GetValueOrDefault().Value.Span, places, out var changed))
        {
            return false;
        }

        for (var at = 2; at < call.Count; at++)
        {
            SpendOnElement(call, at);
        }

        if (changed is null || TrySave(call, old, changed))
        {
            call.Reply.Number(changed is null ? 0 : 1);
        }

        return true;
    }

    // For many elements, for a value that becomes dense, and for a corrupt one.
    private static void AddToRegisters(DataRun call, Record? old)
    {
        var sketch = new HyperLogLog(stackalloc byte[HyperLogLog.Size]);
        if (!TryMerge(call, old, sketch))
        {
            return;
        }

        var hasChanged = old is null;
        for (var at = 2; at < call.Count; at++)
        {
            SpendOnElement(call, at);
            hasChanged |= sketch.Add(call[at].Span);
        }

        if (!hasChanged || TrySave(call, old, HyperLogLogFormat.Write(sketch.Registers, mustBeDense: false)))
        {
            call.Reply.Number(hasChanged ? 1 : 0);
        }
    }

    private static void SpendOnElement(DataRun call, int at) => call.Spend(1 + (call[at].Length / Members.BytesOfStep));

    private static bool IsDense(Record? record) => record is { } stored && HyperLogLogFormat.IsDense(stored.Value.Span);

    /// <summary>Finds the HyperLogLog under an argument's key; null if there is none. Returns false after writing an error.</summary>
    private static bool TryFind(DataRun call, int at, out Record? record)
    {
        if (!call.TryFindText(at, out record))
        {
            return false;
        }

        call.Spend(record is null ? 1 : StepsPerPass);
        return record is not { } stored || HyperLogLogFormat.Has(stored.Value.Span) || call.Fail(OtherString);
    }

    /// <summary>Merges a stored HyperLogLog into another one. A missing one counts as empty. Returns false after an error reply.</summary>
    private static bool TryMerge(DataRun call, Record? record, HyperLogLog into) =>
        record is not { } stored || HyperLogLogFormat.TryMerge(stored.Value.Span, into.Registers) || call.Fail(Corrupt);

    private static bool TrySave(DataRun call, Record? old, byte[] value)
    {
        call.Spend(StepsPerPass);
        return call.TryPut(call[1], value, old?.ExpiresAtMs ?? 0, old?.Value.Length ?? 0);
    }
}
