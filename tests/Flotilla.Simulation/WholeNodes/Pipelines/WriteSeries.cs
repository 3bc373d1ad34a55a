using Flotilla.Simulation.WholeNodes.Runs;

namespace Flotilla.Simulation.WholeNodes.Pipelines;

/// <summary>
/// The numbered writes of one client to its own keys, and what readers have seen of them. Each write stores its number. A reader that has
/// seen some number must from then on see every acknowledged write with a lower number, whichever key that write has.
/// </summary>
internal sealed class WriteSeries(string name)
{
    private readonly List<Write> _writes = [new([], Fate.Acknowledged)]; // Number 0 stands for a missing key.
    private readonly List<(string Reader, string Key, int Value, int Seen)> _reads = [];

    private enum Fate
    {
        Unknown,
        Acknowledged,
        Refused,
    }

    /// <summary>The keys. Two of them share a slot, so that a pipeline has runs of different lengths.</summary>
    public string[] Keys { get; } = [.. Enumerable.Range(0, 6).Select(i => $"{name}{i}"), $"{{{name}0}}twin"];

    /// <summary>The number of the latest write.</summary>
    public int Last => _writes.Count - 1;

    /// <summary>Numbers a write that is about to be sent.</summary>
    public int Begin(params string[] keys)
    {
        _writes.Add(new Write(keys, Fate.Unknown));
        return Last;
    }

    /// <summary>Records the reply to a write; null if the connection broke.</summary>
    public void End(int number, string? reply)
    {
        if (reply is not null && !reply.StartsWith("-UNCERTAIN", StringComparison.Ordinal))
        {
            _writes[number] = _writes[number] with { Fate = reply[0] == '-' ? Fate.Refused : Fate.Acknowledged };
        }
    }

    /// <summary>Records a read that must come after the writes up to the number <paramref name="seen"/>.</summary>
    public void NoteRead(string reader, string key, int value, int seen) => _reads.Add((reader, key, value, seen));

    /// <summary>Checks all reads, once the fates of all writes are known.</summary>
    public void Check(WholeRun run)
    {
        foreach (var (reader, key, value, seen) in _reads)
        {
            WholeRun.Require(_writes[value].Fate != Fate.Refused, $"Pipelines: {reader} reads {key} = {value}, but that write was refused");

            // A write with an unknown outcome may take effect late, and so hide later writes.
            var due = _writes.FindLastIndex(seen, write => write.Fate == Fate.Acknowledged && write.Keys.Contains(key));
            WholeRun.Require(
                value >= due || _writes[value].Fate == Fate.Unknown,
                $"Pipelines: {reader} reads {key} = {value} after write {seen}, and so misses the earlier write {due}");
            run.Count("ordered read checked");
        }
    }

    private sealed record Write(string[] Keys, Fate Fate);
}
