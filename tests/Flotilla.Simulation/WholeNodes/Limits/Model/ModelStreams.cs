using static Flotilla.Simulation.WholeNodes.Limits.Model.Replies;

namespace Flotilla.Simulation.WholeNodes.Limits.Model;

/// <summary>The streams of <see cref="ModelRedis"/>, with one field, one group and one consumer. All ids have the same length.</summary>
internal sealed class ModelStreams(Dictionary<string, KeyValue> values)
{
    public const string Field = "field";
    public const string Group = "group";
    public const string Consumer = "consumer";

    /// <summary>Changes the keys, and returns the reply.</summary>
    public string Run(string[] command)
    {
        var key = command[0] switch
        {
            "XGROUP" => command[2],
            "XREADGROUP" => command[^2],
            _ => command[1],
        };
        var stream = values.GetValueOrDefault(key) ?? new KeyValue("stream", []);
        var noGroup = $"-NOGROUP No such key '{key}' or consumer group '{Group}'";
        return command switch
        {
            _ when stream.Type != "stream" => WrongType,
            ["XADD", _, var id, Field, var text] => Add(key, stream, new Element(id, text)),
            ["XTRIM", _, "MAXLEN", var kept] => Trim(key, stream, int.Parse(kept)),
            ["XGROUP", ..] => CreateGroup(key, stream),
            ["XREADGROUP", ..] when stream.Delivered is null => $"{noGroup} in XREADGROUP with GROUP option",
            ["XREADGROUP", .., var count, "STREAMS", _, ">"] => Deliver(key, stream, int.Parse(count)),
            ["XACK", _, Group, var id] => Acknowledge(key, stream, id),
            ["XPENDING", ..] => stream.Delivered is null ? noGroup : Summary(stream.Pending),
            ["XRANGE", _, "-", "+"] => Entries(stream.Elements),
            _ => throw new NotSupportedException(command[0]),
        };
    }

    private static bool IsAfter(string id, string? other) => string.CompareOrdinal(id, other) > 0;

    private static string Entries(IEnumerable<Element> entries) =>
        Many(entries.Select(static entry => Many(Bulk(entry.Name), Bulks(Field, entry.Data))));

    private static string Summary(string[] pending) => pending is []
        ? Many(":0", Null, Null, Null)
        : Many($":{pending.Length}", Bulk(pending[0]), Bulk(pending[^1]), Many(Bulks(Consumer, $"{pending.Length}")));

    private string Add(string key, KeyValue stream, Element entry)
    {
        if (!IsAfter(entry.Name, stream.LastId))
        {
            return "-ERR The ID specified in XADD is equal or smaller than the target stream top item";
        }

        values[key] = stream with { Elements = [.. stream.Elements, entry], LastId = entry.Name };
        return Bulk(entry.Name);
    }

    private string Trim(string key, KeyValue stream, int kept)
    {
        if (stream.Elements.Length <= kept)
        {
            return ":0";
        }

        values[key] = stream with { Elements = stream.Elements[^kept..] };
        return $":{stream.Elements.Length - kept}";
    }

    private string CreateGroup(string key, KeyValue stream)
    {
        if (stream.Delivered is not null)
        {
            return "-BUSYGROUP Consumer Group name already exists";
        }

        values[key] = stream with { Delivered = "" };
        return Ok;
    }

    private string Deliver(string key, KeyValue stream, int count)
    {
        var entries = stream.Elements.Where(entry => IsAfter(entry.Name, stream.Delivered)).Take(count).ToList();
        if (entries.Count == 0)
        {
            return Null;
        }

        values[key] = stream with { Delivered = entries[^1].Name, Pending = [.. stream.Pending, .. entries.Select(static e => e.Name)] };
        return Many(Many(Bulk(key), Entries(entries)));
    }

    private string Acknowledge(string key, KeyValue stream, string id)
    {
        if (!stream.Pending.Contains(id, StringComparer.Ordinal))
        {
            return ":0";
        }

        values[key] = stream with { Pending = Array.FindAll(stream.Pending, other => other != id) };
        return ":1";
    }
}
