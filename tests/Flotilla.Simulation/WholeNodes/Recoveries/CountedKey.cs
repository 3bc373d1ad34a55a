using System.Globalization;
using System.Text;
using Flotilla.Client;
using Flotilla.Simulation.WholeNodes.Clients;
using Flotilla.Simulation.WholeNodes.Runs;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Simulation.WholeNodes.Recoveries;

/// <summary>
/// A key to which one client writes rising numbers. Each acknowledged write must have a higher version than all before, whatever was lost
/// in between. A read must return the last acknowledged number that has survived, or a later one.
/// </summary>
internal sealed class CountedKey(WholeRun run, string name)
{
    private readonly List<(int Number, Version Version)> _acknowledged = [];
    private readonly HashSet<int> _unknown = [];
    private RecordVersion _highest;
    private int _written;

    // The lowest number that a read may return. 0 stands for a missing record.
    private int _lowest;

    public Slot Slot { get; } = Slot.Of(Encoding.UTF8.GetBytes(name));

    /// <summary>Whether the last read has missed an acknowledged write.</summary>
    public bool HasLostWrites { get; private set; }

    /// <summary>Writes the next number. Returns false if the write was not acknowledged.</summary>
    public async Task<bool> TryWriteAsync()
    {
        var number = ++_written;
        var reply = await HttpCall.SendAsync(run.AnyHttp(), HttpMethod.Put, $"/kv/{name}", $$"""{"value":"{{number}}"}""");
        if (reply.Status != 200)
        {
            _unknown.Add(number);
            return false;
        }

        // Versions are compared as the released client compares them.
        var version = RecordVersion.Parse(reply["version"]!);
        WholeRun.Require(version > _highest, $"Versions: {name} gets {version} after {_highest}");
        run.World.Say($"WRITE {name} in slot {Slot}: {number} has version {version}");
        _highest = version;
        _lowest = number;
        var parts = Array.ConvertAll(reply["version"]!.Split('.'), static part => ulong.Parse(part, CultureInfo.InvariantCulture));

        // In mode quorum the counter is no log index, and a log has the write only once the slot has moved on.
        var logIndex = reply.Mode == "quorum" ? ulong.MaxValue : parts[2];
        _acknowledged.Add((number, new Version((uint)parts[0], (uint)parts[1], logIndex, parts[3])));
        return true;
    }

    /// <summary>Reads and checks the number. Returns false if the read failed.</summary>
    public async Task<bool> TryReadAsync()
    {
        var reply = await HttpCall.GetAsync(run.AnyHttp(), $"/kv/{name}");
        if (reply.Status is not (200 or 404))
        {
            return false;
        }

        // A write without an answer may take effect at any later time.
        var number = reply.Status == 404 ? 0 : int.Parse(reply["value"]!, CultureInfo.InvariantCulture);
        var isAllowed = number >= _lowest || _unknown.Contains(number);
        WholeRun.Require(isAllowed, $"Recovery: {name} in slot {Slot} has write {number}, but {_lowest} has survived");
        HasLostWrites = _acknowledged is [.., var last] && number < last.Number && !_unknown.Contains(number);
        return true;
    }

    /// <summary>After a disaster, allows the loss of all writes but those for which the predicate is true.</summary>
    public void Rewind(Func<Version, bool> hasSurvived) => _lowest = _acknowledged.FindLast(write => hasSurvived(write.Version)).Number;

    /// <summary>Forgets the writes that a disaster may have taken, so that a later disaster does not count on them.</summary>
    public void ForgetLostWrites() => _acknowledged.RemoveAll(write => write.Number > _lowest);
}
