using System.Text;
using System.Text.Json;
using Flotilla.Redis;
using Flotilla.Server.Requests;

namespace Flotilla.Cli.Load;

/// <summary>
/// A record as a JSON object: <c>key</c> and <c>value</c>, or <c>keyBase64</c> and <c>valueBase64</c>, and perhaps a
/// <see cref="Lifetime"/> and the <c>type</c> of a hash. Other members are reported as not stored. The exports of Consul and etcd have
/// base64 in <c>key</c> and <c>value</c>; they are known by the members that only they have.
/// </summary>
internal static class JsonRecord
{
    /// <summary>The beginning of the error for an object without a key.</summary>
    private const string Expected = "expected {\"key\":…,\"value\":…}";

    private const string ConsulRemark = "their values were read as base64, as Consul exports them";
    private const string EtcdRemark = "their keys and values were read as base64, as etcd exports them";

    private const string NoHashRemark =
        "their type says hash, but they are stored as strings: a hash needs a JSON object whose values are text";

    /// <summary>Reads a line of UTF-8.</summary>
    public static InputRecord Parse(ReadOnlyMemory<byte> text, long line)
    {
        try
        {
            using var document = JsonDocument.Parse(text, new JsonDocumentOptions { AllowTrailingCommas = true });
            return Parse(document.RootElement, line);
        }
        catch (JsonException broken)
        {
            return new InputRecord(line, [], [], $"expected JSON: {Reason(broken)}");
        }
    }

    /// <summary>Reads an object.</summary>
    public static InputRecord Parse(JsonElement root, long line)
    {
        try
        {
            if (root.ValueKind != JsonValueKind.Object)
            {
                throw new FormatException($"{Expected}, and it is {Shown(root)}");
            }

            var members = JsonMembers.Of(root);
            var record = RecordOf(root, members, line);
            return record.Key.Length == 0 ? throw new FormatException("the key is empty") : record with { Unstored = members.Unread };
        }
        catch (FormatException wrong)
        {
            return new InputRecord(line, [], [], wrong.Message);
        }
        catch (InvalidOperationException)
        {
            // The framework throws this for half a surrogate pair.
            return new InputRecord(line, [], [], "a string in it is truncated inside a character, such as an emoji (\"\\ud83d\" alone)");
        }
    }

    /// <summary>The parser's message, without the position that the parser appends to it.</summary>
    public static string Reason(JsonException broken) => broken.Message.Split(". LineNumber")[0].Split(" Path:")[0].TrimEnd('.');

    private static InputRecord RecordOf(JsonElement root, JsonMembers members, long line)
    {
        if (IsOfEtcd(root))
        {
            return EtcdRecord(root, members, line);
        }

        if (ConsulNames(root) is var (keyMember, valueMember))
        {
            members.MarkRead(keyMember, valueMember, "CreateIndex", "ModifyIndex", "LockIndex");
            return root.TryGetProperty(valueMember, out _)
                ? new InputRecord(line, BytesOf(root, keyMember), DecodeExported(root, valueMember), Remark: ConsulRemark)
                : throw new FormatException($"it looks like an export of Consul, but there is no \"{valueMember}\"");
        }

        return PlainRecord(root, members, line);
    }

    private static InputRecord EtcdRecord(JsonElement root, JsonMembers members, long line)
    {
        members.MarkRead("key", "value", "create_revision", "mod_revision", "version", "lease");
        var value = DecodeExported(root, "value");
        var (expiry, remark) = ExpiryOf(root, members);
        return new InputRecord(line, DecodeExported(root, "key"), value, Expiry: expiry, Remark: remark ?? EtcdRemark)
        {
            MayLackValue = value.Length == 0, // etcd omits an empty value, just as it omits all values with --keys-only.
            HasLease = expiry == default && root.TryGetProperty("lease", out var lease) && lease.ToString() is not ("" or "0"),
        };
    }

    private static InputRecord PlainRecord(JsonElement root, JsonMembers members, long line)
    {
        members.MarkRead(NameOf(root, "key"), NameOf(root, "value"), "version");
        var key = BytesOf(root, "key");
        if (RedisDumpRecord.Matches(root))
        {
            members.MarkRead("db", "type", "ttl", "size");
            key = RedisDumpRecord.KeyInDatabase(root, key);
            if (RedisDumpRecord.HasExpired(root))
            {
                return new InputRecord(line, key, [], Expiry: Expiry.Past);
            }
        }

        var value = ValueOf(root);
        var (expiry, remark) = ExpiryOf(root, members);
        var type = TypeOf(root);
        if (type is ShownValue.Hash or ShownValue.HashBase64 or ShownValue.Unknown or "string")
        {
            members.MarkRead("type");
        }

        if ((type is ShownValue.Hash or ShownValue.HashBase64) && RecordTypes.Of(value) == RecordType.String)
        {
            remark = NoHashRemark;
        }

        return new InputRecord(line, key, value, Expiry: expiry, Remark: remark);
    }

    private static bool IsOfEtcd(JsonElement root) =>
        root.TryGetProperty("create_revision", out _) && root.TryGetProperty("mod_revision", out _);

    /// <summary>The member that <see cref="BytesOf"/> reads.</summary>
    private static string NameOf(JsonElement root, string name) => root.TryGetProperty(name, out _) ? name : name + "Base64";

    /// <summary>
    /// The names of key and value in what <c>consul kv export</c> and Consul's HTTP interface write; null for other objects.
    /// </summary>
    private static (string Key, string Value)? ConsulNames(JsonElement root)
    {
        if (root.TryGetProperty("CreateIndex", out _) && root.TryGetProperty("Key", out _) && root.TryGetProperty("Flags", out _))
        {
            return ("Key", "Value");
        }

        var isKvExport = root.TryGetProperty("flags", out _)
            && root.EnumerateObject().All(static member => member.Name is "key" or "flags" or "value" or "namespace" or "partition");
        return isKvExport ? ("key", "value") : null;
    }

    /// <summary>Decodes a base64 member of an export of Consul or etcd. A missing or null member is empty.</summary>
    private static byte[] DecodeExported(JsonElement root, string name)
    {
        if (!root.TryGetProperty(name, out var text) || text.ValueKind == JsonValueKind.Null)
        {
            return [];
        }

        if (text.ValueKind == JsonValueKind.String && text.TryGetBytesFromBase64(out var bytes))
        {
            return bytes;
        }

        throw new FormatException(
            $"it looks like an export of Consul or etcd, but its {name} is not base64; if it is text, leave out the other members");
    }

    private static byte[] ValueOf(JsonElement root)
    {
        var value = BytesOf(root, "value");
        return TypeOf(root) is { } type ? new ShownValue(value, type).ToStored().ToArray() : value;
    }

    private static string? TypeOf(JsonElement root) =>
        root.TryGetProperty("type", out var type) && type.ValueKind == JsonValueKind.String ? type.GetString() : null;

    private static byte[] BytesOf(JsonElement root, string name)
    {
        if (root.TryGetProperty(name, out var text))
        {
            return text.ValueKind switch
            {
                JsonValueKind.String => Encoding.UTF8.GetBytes(text.GetString()!),
                JsonValueKind.Number or JsonValueKind.True or JsonValueKind.False => Encoding.UTF8.GetBytes(text.GetRawText()),
                _ => throw new FormatException($"\"{name}\" must be text or a number; write a document as a text with JSON in it"),
            };
        }

        if (root.TryGetProperty(name + "Base64", out var base64) && base64.ValueKind == JsonValueKind.String)
        {
            return base64.TryGetBytesFromBase64(out var bytes) ? bytes : throw new FormatException($"\"{name}Base64\" is not base64");
        }

        var isMap = root.EnumerateObject().All(static member => member.Value.ValueKind == JsonValueKind.String);
        var hint = isMap ? "; `jq -c 'to_entries[]'` converts an object of keys and values to such lines" : "";
        throw new FormatException($"{Expected}, but there is no \"{name}\"{hint}");
    }

    /// <summary>Reads the first member that gives the record an expiry. One that says "none" must not hide a later one.</summary>
    private static (Expiry Expiry, string? Remark) ExpiryOf(JsonElement root, JsonMembers members)
    {
        foreach (var member in root.EnumerateObject())
        {
            if (!Lifetime.IsNamed(member.Name) || member.Value.ValueKind == JsonValueKind.Null)
            {
                continue;
            }

            members.MarkRead(member.Name);
            var point = member.Value.ValueKind == JsonValueKind.Number ? PointMeaning.Fraction : PointMeaning.LikelyFraction;
            var lifetime = Lifetime.Read(member.Name, member.Value.ToString(), point);
            if (lifetime.Expiry != default)
            {
                return lifetime;
            }
        }

        return default;
    }

    private static string Shown(JsonElement value) => value.ValueKind switch
    {
        JsonValueKind.Array => "a list; `jq -c '.[]'` makes lines of it",
        JsonValueKind.String => "a text",
        JsonValueKind.Number => "a number",
        _ => value.GetRawText(),
    };
}
