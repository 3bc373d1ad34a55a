using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Flotilla.Topology.Access;
using Flotilla.Topology.Descriptors;
using Google.Protobuf;
using Proto = Flotilla.Wire.Protos;

namespace Flotilla.Wire.Peers;

/// <summary>
/// Converts <i>calls</i> to and from protobuf. A call is a request that one node sends to another over their stream, such as a client's
/// read or write that is forwarded to a shard's leader. Decoding validates every field.
/// <para>A <i>change</i> is an administrative request, a <i>watch</i> fetches the events of a change feed, and an <i>inquiry</i> is a
/// question to the receiving process itself.</para>
/// </summary>
internal static class CallCodec
{
    private const int MaxHops = 15;
    private const int MaxTimeoutMs = 600_000;
    private const int MaxScanRecords = 10_000;
    private const int MaxShard = 1 << 20;
    private const int MaxScanBytes = 16 << 20;

    /// <summary>Limits a request's timeout to the range that the protocol allows, in milliseconds.</summary>
    public static int TimeInRange(int timeoutMs) => Math.Clamp(timeoutMs, 1, MaxTimeoutMs);

    /// <summary>
    /// Makes the same checks as <see cref="FromProto(Proto.CallRequest)"/> before a request is sent. An invalid request is a
    /// programmer error here.
    /// </summary>
    public static CallRequest Asserted(in CallRequest request)
    {
        if (ProblemOf(request) is { } problem)
        {
            throw new ArgumentException($"a call to shard {request.Shard} {problem}", nameof(request));
        }

        return request;
    }

    public static Proto.CallRequest ToProto(in CallRequest request)
    {
        var proto = new Proto.CallRequest
        {
            Id = request.Id,
            Shard = (uint)request.Shard.Value,
            Hops = (uint)request.Hops,
            TimeoutMs = (uint)request.TimeoutMs,
            Stale = request.Stale,
        };
        switch (request.Kind)
        {
            case CallKind.Command:
                proto.Command = CommandProto.Of(request.Command);
                break;
            case CallKind.Get:
                proto.Get = new Proto.Get { Key = Check.Wrap(request.Key), NoTouch = request.IsNoTouch };
                break;
            case CallKind.Scan:
                proto.Scan = ToProto(request.Scan);
                break;
            case CallKind.Inquiry:
                proto.Inquiry = Check.Wrap(request.Key);
                break;
            case CallKind.Watch:
                proto.Watch = WatchCodec.ToProto(request.Watch!);
                break;
            case CallKind.Change:
                proto.Change = request.Change;
                break;
            default:
                throw new ArgumentException($"a call of kind {request.Kind}", nameof(request));
        }

        return proto;
    }

    public static CallRequest FromProto(Proto.CallRequest proto)
    {
        var shard = new ShardId(Check.Between(proto.Shard, 1, MaxShard, "a call names no shard"));
        var hops = Check.Between(proto.Hops, 0, MaxHops, "a call was forwarded too often");
        var timeoutMs = Check.Between(proto.TimeoutMs, 1, MaxTimeoutMs, "the time of a call is out of range");
        switch (proto.CallCase)
        {
            case Proto.CallRequest.CallOneofCase.Command:
                Check.That(!proto.Stale, "a write says that it may be stale");
                return CallRequest.Write(proto.Id, shard, hops, timeoutMs, CommandProto.Read(proto.Command));
            case Proto.CallRequest.CallOneofCase.Get:
                var get = CallRequest.Get(proto.Id, shard, hops, timeoutMs, Check.Key(proto.Get.Key), proto.Stale);
                return get with { IsNoTouch = proto.Get.NoTouch };
            case Proto.CallRequest.CallOneofCase.Scan:
                return CallRequest.ScanPage(proto.Id, shard, hops, timeoutMs, FromProto(proto.Scan), proto.Stale);
            case Proto.CallRequest.CallOneofCase.Inquiry:
                return CallRequest.Inquiry(proto.Id, shard, timeoutMs, proto.Inquiry.Memory);
            case Proto.CallRequest.CallOneofCase.Watch:
                return new(proto.Id, shard, hops, timeoutMs, false, CallKind.Watch, default, default, default)
                {
                    Watch = WatchCodec.FromProto(proto.Watch),
                };
            case Proto.CallRequest.CallOneofCase.Change:
                Validate(proto.Change);
                return new(proto.Id, shard, hops, timeoutMs, false, CallKind.Change, default, default, default) { Change = proto.Change };
            default:
                throw new PeerFormatException("a call asks for nothing that is known here");
        }
    }

    private static Proto.Scan ToProto(in ScanRequest scan)
    {
        var proto = new Proto.Scan
        {
            From = Check.Wrap(scan.From),
            Prefix = Check.Wrap(scan.Prefix),
            Limit = (uint)scan.Limit,
            MaxBytes = (uint)scan.MaxBytes,
            Counts = scan.Counts,
            CountsNoDatabases = scan.CountsNoDatabases,
            OmitsValues = scan.OmitsValues,
            TellsMoment = scan.TellsMoment,
            NoTouch = scan.IsNoTouch,
        };
        proto.Keys.AddRange((scan.Keys ?? []).Select(static key => Check.Wrap(key)));
        return proto;
    }

    private static ScanRequest FromProto(Proto.Scan proto)
    {
        var limit = Check.Between(proto.Limit, 1, MaxScanRecords, "the limit of a scan is out of range");
        var maxBytes = Check.Between(proto.MaxBytes, 1, MaxScanBytes, "the size of a scan is out of range");
        return new ScanRequest(proto.From.Memory, proto.Prefix.Memory, limit, maxBytes)
        {
            Keys = ReadKeys(proto),
            Counts = proto.Counts,
            CountsNoDatabases = proto.CountsNoDatabases,
            OmitsValues = proto.OmitsValues,
            TellsMoment = proto.TellsMoment,
            IsNoTouch = proto.NoTouch,
        };
    }

    // Why the receiver would refuse the request; null if it is valid.
    private static string? ProblemOf(in CallRequest request)
    {
        if (request.Shard.Value is < 1 or > MaxShard)
        {
            return "names no shard";
        }

        if (request.Hops is < 0 or > MaxHops)
        {
            return "was forwarded too often";
        }

        return request.Kind switch
        {
            CallKind.Command => CommandProto.RefusalOf(request.Command),
            CallKind.Watch =>
                request.Watch is not { MaxBytes: >= 1 and <= WatchCodec.MaxBytes } ? "asks for no events, or too many" : null,
            CallKind.Change =>
                request.Change is not { Access.Length: <= AccessPages.MaxChangeBytes } ? "wishes nothing, or too much" : null,
            CallKind.Inquiry => null,
            CallKind.Get => request.Key.IsEmpty ? "has an empty key" : null,
            _ => ProblemOfScan(request.Scan),
        };
    }

    private static string? ProblemOfScan(in ScanRequest scan)
    {
        if (scan.Keys is { } keys && !AreValidKeys(keys))
        {
            return "reads no key, too many, an empty one, or not in their order";
        }

        var isInRange = scan is { Limit: >= 1 and <= MaxScanRecords, MaxBytes: >= 1 and <= MaxScanBytes };
        return isInRange ? null : "has a bound out of range";
    }

    // If the keys are in order, only the first one can be empty.
    private static bool AreValidKeys(IReadOnlyList<ReadOnlyMemory<byte>> keys) =>
        keys.Count is >= 1 and <= ScanRequest.MaxKeys && !keys[0].IsEmpty && AreInOrder(keys);

    private static void Validate(Proto.ShardChange change)
    {
        Check.That(change.Kind <= byte.MaxValue && Enum.IsDefined((ChangeKind)change.Kind), "a change is of no kind that is known here");
        var kind = (ChangeKind)change.Kind;
        var namesMode = change.Mode is >= (uint)ShardMode.Raft and <= (uint)ShardMode.Async;
        var modeFitsKind = kind == ChangeKind.SetMode ? namesMode : change.Mode == 0;
        Check.That(modeFitsKind, "a switch names no mode, or something else does");
        var mayBeForced = kind is ChangeKind.SetMode or ChangeKind.RemoveMember;
        Check.That(!change.Force || mayBeForced, "something else than a switch or a removal is forced");
        Check.That(change.Access.Length <= AccessPages.MaxChangeBytes, "a change of users and permissions is too long");
        Check.That(change.Level <= FormatLevel.Max, "a format level is out of range");
        Check.That(change.Ring <= Ring.Newest, "the ring is of a version that is not known here");
        _ = Check.NodeOrNone(change.NodeId);
        _ = Check.Optional(change.Address);
    }

    private static ReadOnlyMemory<byte>[]? ReadKeys(Proto.Scan scan)
    {
        Check.That(scan.Keys.Count <= ScanRequest.MaxKeys, "a call reads too many keys");
        ReadOnlyMemory<byte>[]? keys = scan.Keys.Count == 0 ? null : [.. scan.Keys.Select(static key => Check.Key(key))];
        Check.That(keys is null || AreInOrder(keys), "the keys of a call are out of order");
        return keys;
    }

    private static bool AreInOrder(IReadOnlyList<ReadOnlyMemory<byte>> keys)
    {
        for (var i = 1; i < keys.Count; i++)
        {
            if (keys[i - 1].Span.SequenceCompareTo(keys[i].Span) >= 0)
            {
                return false;
            }
        }

        return true;
    }

    public static Proto.CallReply ToProto(in CallReply reply)
    {
        var proto = new Proto.CallReply
        {
            Id = reply.Id,
            Leader = reply.Leader.Value ?? "",
            LeaderHttp = reply.LeaderHttp ?? "",
            Detail = Shorten(reply.Detail ?? ""),
            Mode = reply.Mode is { } mode ? (uint)mode : 0,
        };
        if (reply.Change is { } change)
        {
            proto.Change = change;
        }
        else if (reply.Watch is { } watch)
        {
            proto.Watch = WatchCodec.ToProto(watch);
        }
        else if (reply.Page is { } page)
        {
            proto.Page = ToProto(page);
        }
        else
        {
            proto.Result = new Proto.Result
            {
                Code = (uint)reply.Result.Code,
                Version = VersionProto.Of(reply.Result.Version),
                Value = Check.Wrap(reply.Result.Value),
                ExpiresAtMs = (ulong)reply.Result.ExpiresAtMs,
            };
        }

        return proto;
    }

    public static CallReply FromProto(Proto.CallReply proto)
    {
        var leader = Check.NodeOrNone(proto.Leader);
        var http = Check.Optional(proto.LeaderHttp);
        var detail = Check.Optional(proto.Detail, Check.MaxTextChars);
        if (proto.Change is { } change)
        {
            Check.That(
                change.Code <= (uint)ChangeCode.NeedsUpgrade && proto.AnswerCase == Proto.CallReply.AnswerOneofCase.None,
                "an answer to a change makes no sense");
            return new CallReply(proto.Id, default, null, leader, http, detail) { Change = change };
        }

        if (proto.Watch is { } watch)
        {
            Check.That(proto.AnswerCase == Proto.CallReply.AnswerOneofCase.None, "an answer to a watch makes no sense");
            return new CallReply(proto.Id, default, null, leader, http, detail) { Watch = WatchCodec.FromProto(watch) };
        }

        Check.That(proto.Mode <= (uint)ShardMode.Async, "an answer names no mode that is known here");
        ShardMode? mode = proto.Mode == 0 ? null : (ShardMode)proto.Mode;
        return proto.AnswerCase switch
        {
            Proto.CallReply.AnswerOneofCase.Result =>
                new CallReply(proto.Id, FromProto(proto.Result), Page: null, leader, http, detail) { Mode = mode },
            Proto.CallReply.AnswerOneofCase.Page =>
                new CallReply(proto.Id, default, FromProto(proto.Page), leader, http, detail) { Mode = mode },
            _ => throw new PeerFormatException("an answer holds nothing that is known here"),
        };
    }

    private static CommandResult FromProto(Proto.Result proto) =>
        new(ReadCode(proto.Code), VersionProto.Read(proto.Version), proto.Value.Memory)
        {
            ExpiresAtMs = Check.NonNegative(proto.ExpiresAtMs),
        };

    private static Proto.Page ToProto(ScanPage page)
    {
        var proto = new Proto.Page { Code = (uint)page.Code, More = page.More, Slots = SlotBits.Of(page.Slots), Absences = page.Absences };
        proto.Moment = Check.Wrap(page.Moment);
        proto.TimeMs = (ulong)page.TimeMs;
        if (page.Count is { } count)
        {
            proto.Count = (ulong)count;
        }

        foreach (var record in page.Records)
        {
            proto.Records.Add(new Proto.Record
            {
                Key = Check.Wrap(record.Key),
                Value = Check.Wrap(record.Value),
                Version = VersionProto.Of(record.Version),
                ExpiresAtMs = (ulong)record.ExpiresAtMs,
            });
        }

        return proto;
    }

    private static ScanPage FromProto(Proto.Page proto)
    {
        Check.That(proto.Records.Count <= MaxScanRecords, "a page has too many records");
        var records = proto.Records.Count == 0 ? [] : new Record[proto.Records.Count];
        ByteString? previousKey = null;
        for (var i = 0; i < records.Length; i++)
        {
            var record = proto.Records[i];
            var isInOrder = previousKey is null || previousKey.Span.SequenceCompareTo(record.Key.Span) < 0;
            Check.That(isInOrder, "the records of a page are out of order");
            previousKey = record.Key;
            records[i] = new Record(
                Check.Key(record.Key), record.Value.Memory, VersionProto.Read(record.Version), Check.NonNegative(record.ExpiresAtMs));
        }

        return new ScanPage(ReadCode(proto.Code), records, proto.More)
        {
            Slots = SlotBits.Read(proto.Slots),
            Absences = proto.Absences,
            TimeMs = Check.NonNegative(proto.TimeMs),
            Moment = proto.Moment.IsEmpty ? default : proto.Moment.Memory,
            Count = proto.HasCount ? Check.NonNegative(proto.Count) : null,
        };
    }

    private static ResultCode ReadCode(uint code)
    {
        Check.That(code is <= (uint)ResultCode.NeedsUpgrade or (uint)ResultCode.Locked, "an answer has no code that is known here");
        return (ResultCode)code;
    }

    private static string Shorten(string detail) => detail.Length <= Check.MaxTextChars ? detail : detail[..Check.MaxTextChars];
}
