using static Flotilla.Simulation.WholeNodes.Limits.Model.Replies;

namespace Flotilla.Simulation.WholeNodes.Limits.Model;

/// <summary>What Redis does for the commands of <see cref="RandomCommands"/>. It shares no code with the product.</summary>
internal sealed class ModelRedis(Keyspace keyspace)
{
    private readonly Dictionary<string, KeyValue> _values = keyspace.Values;

    /// <summary>Changes the keys, and returns the reply.</summary>
    public string Run(string[] command) => command switch
    {
        ["SET" or "MSET", .. var pairs] => SetStrings(pairs),
        ["MGET", .. var keys] => Bulks(keys.Select(key => Find(key, "string")?.Names.FirstOrDefault())),
        ["DEL", .. var keys] => $":{keys.Count(_values.Remove)}",
        ["EXISTS", var key] => Flag(_values.ContainsKey(key)),
        ["TYPE", var key] => $"+{_values.GetValueOrDefault(key)?.Type ?? "none"}",
        ["COPY", var from, var to, .. var options] => Copy(from, to, replaces: options is ["REPLACE"]),
        ["RENAME", var from, var to] => Rename(from, to),
        ["DBSIZE"] => $":{_values.Count}",
        ["FLUSHDB"] => Flush(),
        ["SORT", var from, "ALPHA", "STORE", var to] => Sort(from, to),
        ["SUNIONSTORE" or "SINTERSTORE" or "SDIFFSTORE", var to, var one, var other] => Combine(command[0], "set", to, one, other),
        ["ZUNIONSTORE" or "ZINTERSTORE" or "ZDIFFSTORE", var to, "2", var one, var other, ..] =>
            Combine(command[0], "zset", to, one, other),
        ["ZRANGESTORE", var to, var from, var first, var last] =>
            Find(from, "zset") is { } source ? $":{Store(to, "zset", Range(source, first, last))}" : WrongType,
        ["GET" or "APPEND" or "INCR", ..] => RunOn("string", command, OnString),
        [['L' or 'R', ..], ..] => RunOn("list", command, OnList),
        [['S', ..], ..] => RunOn("set", command, OnNamedElements),
        [['H', ..], ..] => RunOn("hash", command, OnNamedElements),
        [['Z', ..], ..] => RunOn("zset", command, OnNamedElements),
        _ => new ModelStreams(_values).Run(command),
    };

    private static IEnumerable<Element> Range(KeyValue value, string first, string last) =>
        value.Elements.Take(last == "-1" ? int.MaxValue : int.Parse(last) + 1).Skip(int.Parse(first));

    /// <summary>The value of a key: empty if it is missing, and null if it has another type.</summary>
    private KeyValue? Find(string key, string type)
    {
        var value = _values.GetValueOrDefault(key) ?? new KeyValue(type, []);
        return value.Type == type ? value : null;
    }

    /// <summary>Replaces a key, or removes it if there are no elements. Returns their number.</summary>
    private int Store(string key, string type, IEnumerable<Element> elements)
    {
        Element[] ordered = type switch
        {
            "zset" => [.. elements.OrderBy(static one => int.Parse(one.Data)).ThenBy(static one => one.Name, StringComparer.Ordinal)],
            "set" or "hash" => [.. elements.OrderBy(static one => one.Name, StringComparer.Ordinal)],
            _ => [.. elements],
        };
        _values.Remove(key);
        if (ordered.Length > 0)
        {
            _values.Add(key, new KeyValue(type, ordered));
        }

        return ordered.Length;
    }

    private string RunOn(string type, string[] command, Func<string[], KeyValue, string> run) =>
        Find(command[1], type) is { } value ? run(command, value) : WrongType;

    private string SetStrings(params string[] pairs)
    {
        foreach (var pair in pairs.Chunk(2))
        {
            Store(pair[0], "string", [new Element(pair[1])]);
        }

        return Ok;
    }

    private string Copy(string from, string to, bool replaces)
    {
        if (!_values.TryGetValue(from, out var value) || (_values.ContainsKey(to) && !replaces))
        {
            return ":0";
        }

        _values[to] = value;
        return ":1";
    }

    private string Rename(string from, string to)
    {
        if (!_values.Remove(from, out var value))
        {
            return "-ERR no such key";
        }

        _values[to] = value;
        return Ok;
    }

    private string Flush()
    {
        _values.Clear();
        return Ok;
    }

    private string Sort(string from, string to) => (Find(from, "list") ?? Find(from, "set") ?? Find(from, "zset")) is { } source
        ? $":{Store(to, "list", source.Names.Order(StringComparer.Ordinal).Select(static name => new Element(name)))}"
        : WrongType;

    /// <summary>A member of both sorted sets gets the higher score, as with <c>AGGREGATE MAX</c>.</summary>
    private string Combine(string name, string type, string to, string one, string other)
    {
        if (MembersOf(one, type) is not { } first || MembersOf(other, type) is not { } second)
        {
            return WrongType;
        }

        var members = first.Concat(second).GroupBy(static member => member.Name, StringComparer.Ordinal).Where(same => name[1..] switch
        {
            "UNIONSTORE" => true,
            "INTERSTORE" => same.Skip(1).Any(),
            _ => !Array.Exists(second, member => member.Name == same.Key),
        });
        return $":{Store(to, type, members.Select(static same => same.MaxBy(static member => int.Parse($"0{member.Data}"))))}";
    }

    /// <summary>Commands for sorted sets also take a set, whose members have the score 1.</summary>
    private Element[]? MembersOf(string key, string type) =>
        Find(key, type)?.Elements ?? Find(key, "set")?.Names.Select(static name => new Element(name, "1")).ToArray();

    private string OnString(string[] command, KeyValue value)
    {
        var text = value.Names.FirstOrDefault();
        switch (command)
        {
            case ["APPEND", var key, var more]:
                SetStrings(key, text + more);
                return $":{(text + more).Length}";
            case ["INCR", var key]:
                var count = int.Parse(text ?? "0") + 1;
                SetStrings(key, $"{count}");
                return $":{count}";
            default:
                return Bulk(text);
        }
    }

    private string OnList(string[] command, KeyValue list)
    {
        switch (command)
        {
            case ["RPUSH", var key, .. var items]:
                return $":{Store(key, "list", [.. list.Elements, .. items.Select(static item => new Element(item))])}";
            case ["LPOP", var key, var count]:
                Store(key, "list", list.Elements.Skip(int.Parse(count)));
                return list.Elements is [] ? Null : Bulks(list.Names.Take(int.Parse(count)));
            case ["LTRIM", var key, var first, var last]:
                Store(key, "list", Range(list, first, last));
                return Ok;
            case ["LRANGE", _, var first, var last]:
                return Bulks(Range(list, first, last).Select(static item => item.Name));
            default:
                throw new NotSupportedException(command[0]);
        }
    }

    private string OnNamedElements(string[] command, KeyValue value)
    {
        return command switch
        {
            ["SADD", _, .. var names] => Add(names.Select(static name => new Element(name))),
            ["HSET", _, .. var pairs] => Add(pairs.Chunk(2).Select(static pair => new Element(pair[0], pair[1]))),
            ["ZADD", _, .. var pairs] => Add(pairs.Chunk(2).Select(static pair => new Element(pair[1], pair[0]))),
            ["SREM" or "HDEL" or "ZREM", _, .. var names] => Remove(names),
            ["ZREMRANGEBYRANK", _, var first, var last] => Remove(Range(value, first, last).Select(static member => member.Name)),
            ["SMISMEMBER", _, .. var names] => Many(names.Select(name => Flag(DataOf(name) is not null))),
            ["HMGET", _, .. var names] => Bulks(names.Select(DataOf)),
            ["ZRANGE", _, var first, var last, "WITHSCORES"] =>
                Bulks(Range(value, first, last).SelectMany(static member => new[] { member.Name, member.Data })),
            ["SCARD" or "HLEN", _] => $":{value.Elements.Length}",
            _ => throw new NotSupportedException(command[0]),
        };

        string? DataOf(string name) => value.Elements.Where(one => one.Name == name).Select(static one => one.Data).FirstOrDefault();

        string Add(IEnumerable<Element> added)
        {
            var count = Store(command[1], value.Type, added.UnionBy(value.Elements, static one => one.Name, StringComparer.Ordinal));
            return $":{count - value.Elements.Length}";
        }

        string Remove(IEnumerable<string> names)
        {
            var count = Store(command[1], value.Type, value.Elements.ExceptBy(names, static one => one.Name, StringComparer.Ordinal));
            return $":{value.Elements.Length - count}";
        }
    }
}
