using Flotilla.Contracts.Http;
using Flotilla.Machines.Memory;
using Flotilla.Raft;
using Flotilla.Shards.State.Records;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Proto = Flotilla.Wire.Protos;

namespace Flotilla.Wire.Peers.Reports;

/// <summary>
/// Encodes and decodes a node's report. Values that only a later release knows are left out, because reports are only displayed.
/// </summary>
internal static class ReportCodec
{
    public static Proto.NodeReport ToProto(NodeReport report)
    {
        var proto = new Proto.NodeReport { Latest = ToProto(report.Latest), CertificateExpiresMs = report.CertificateExpiresMs };
        proto.Past.AddRange(report.Past.Select(ToProto));
        proto.Replicas.AddRange(report.Replicas.Select(ToProto));
        proto.Incidents.AddRange(report.Incidents.Select(ToProto));
        proto.Problems.AddRange(report.Problems.Select(ToProto));
        proto.Silent.AddRange(report.Silent.Select(static node => node.ToString()));
        return proto;
    }

    /// <summary>Decodes a report; null if it is invalid. The stream continues, because its other contents matter more.</summary>
    public static NodeReport? FromProto(Proto.NodeReport proto)
    {
        try
        {
            return Read(proto);
        }
        catch (PeerFormatException)
        {
            return null;
        }
    }

    private static NodeReport Read(Proto.NodeReport proto)
    {
        Check.That(proto.Latest is not null, "a report has no latest second");
        return new NodeReport(
            FromProto(proto.Latest!),
            [.. proto.Past.Select(FromProto)],
            [.. proto.Replicas.Where(static replica => Enum.IsDefined((Role)replica.Role)).Select(FromProto)],
            [.. proto.Incidents.Where(static incident => Enum.IsDefined((IncidentKind)incident.Kind)).Select(FromProto)])
        {
            Problems = [.. proto.Problems.Select(FromProto)],
            Silent = [.. proto.Silent.Select(Check.Node)],
            CertificateExpiresMs = proto.CertificateExpiresMs,
        };
    }

    private static Proto.Problem ToProto(StatusProblem problem)
    {
        var proto = new Proto.Problem
        {
            IsBad = problem.Level == StatusProblem.Bad,
            Text = problem.Text,
            Command = problem.Command ?? "",
            Kind = problem.Kind ?? "",
            Node = problem.Node ?? "",
        };
        if (problem.Shard is { } shard)
        {
            proto.Shard = shard;
        }

        return proto;
    }

    private static StatusProblem FromProto(Proto.Problem proto) =>
        new(proto.IsBad ? StatusProblem.Bad : StatusProblem.Warning, proto.Text, proto.Command is "" ? null : proto.Command)
        {
            Kind = proto.Kind is "" ? null : proto.Kind,
            Node = proto.Node is "" ? null : proto.Node,
            Shard = proto.HasShard ? proto.Shard : null,
        };

    private static Proto.NodeSample ToProto(NodeSample sample) => new()
    {
        Time = (ulong)sample.Time,
        Seconds = (uint)sample.Seconds,
        Reads = ToProto(sample.Reads),
        Writes = ToProto(sample.Writes),
        Errors = (ulong)sample.Errors,
        LongestSyncUs = (ulong)sample.LongestSync,
        LoadPercent = (uint)sample.LoadPercent,
        MachineLoadPercent = (uint)sample.MachineLoadPercent,
        UnderWay = (ulong)sample.InFlight,
        QueuedBytes = (ulong)sample.QueuedBytes,
        Keys = (ulong)sample.Keys,
        Bytes = (ulong)sample.Bytes,
        MemoryResident = (ulong)sample.MemoryResident,
        MemoryUsed = (ulong)sample.MemoryUsed,
        MemoryBudget = (ulong)sample.MemoryBudget,
        DiskUsed = (ulong)sample.DiskUsed,
        DiskFree = (ulong)sample.DiskFree,
        MemoryCache = (ulong)sample.MemoryCache,
        Unwritten = (ulong)sample.Unwritten,
        RecordsOnDisk = (ulong)sample.RecordsOnDisk,
        UsableSpace = (ulong)sample.UsableSpace,
        CacheHits = (ulong)sample.CacheHits,
        CacheMisses = (ulong)sample.CacheMisses,
        ServedReads = (ulong)sample.ServedReads,
        ServedWrites = (ulong)sample.ServedWrites,
        Excess = (ulong)sample.Excess,
        Accounts = sample.Accounts is { } accounts ? ToProto(accounts) : null,
    };

    private static Proto.MemoryAccounts ToProto(MemoryAccounts accounts) => new()
    {
        Program = (ulong)accounts.Program,
        RocksDb = (ulong)accounts.RocksDb,
        Heap = (ulong)accounts.Heap,
        Cache = (ulong)accounts.Cache,
        Free = (ulong)accounts.Free,
    };

    private static MemoryAccounts FromProto(Proto.MemoryAccounts proto) =>
        new(Clamped(proto.Program), Clamped(proto.RocksDb), Clamped(proto.Heap), Clamped(proto.Cache), Clamped(proto.Free));

    private static NodeSample FromProto(Proto.NodeSample proto) => new(
        Clamped(proto.Time), Check.Between(proto.Seconds, 1, NodeReport.MemorySeconds, "a sample of a report is too short or too long"))
    {
        Reads = FromProto(proto.Reads),
        Writes = FromProto(proto.Writes),
        Errors = Clamped(proto.Errors),
        LongestSync = Clamped(proto.LongestSyncUs),
        LoadPercent = (int)Math.Min(100, proto.LoadPercent),
        MachineLoadPercent = (int)Math.Min(100, proto.MachineLoadPercent),
        InFlight = Clamped(proto.UnderWay),
        QueuedBytes = Clamped(proto.QueuedBytes),
        Keys = Clamped(proto.Keys),
        Bytes = Clamped(proto.Bytes),
        MemoryResident = Clamped(proto.MemoryResident),
        MemoryUsed = Clamped(proto.MemoryUsed),
        MemoryBudget = Clamped(proto.MemoryBudget),
        DiskUsed = Clamped(proto.DiskUsed),
        DiskFree = Clamped(proto.DiskFree),
        MemoryCache = Clamped(proto.MemoryCache),
        Unwritten = Clamped(proto.Unwritten),
        RecordsOnDisk = Clamped(proto.RecordsOnDisk),
        UsableSpace = Clamped(proto.UsableSpace),
        CacheHits = Clamped(proto.CacheHits),
        CacheMisses = Clamped(proto.CacheMisses),
        ServedReads = Clamped(proto.ServedReads),
        ServedWrites = Clamped(proto.ServedWrites),
        Excess = Clamped(proto.Excess),
        Accounts = proto.Accounts is { } accounts ? FromProto(accounts) : null,
    };

    private static Proto.CallTimes? ToProto(CallTimes times)
    {
        if (times.Counts.Count == 0)
        {
            return null;
        }

        var proto = new Proto.CallTimes { First = (uint)times.First };
        proto.Counts.AddRange(times.Counts);
        return proto;
    }

    private static CallTimes FromProto(Proto.CallTimes? proto)
    {
        if (proto is null || proto.Counts.Count == 0)
        {
            return CallTimes.None;
        }

        var endBucket = proto.First + (ulong)proto.Counts.Count;
        Check.That(endBucket is > 0 and <= CallTimes.Buckets, "the times of a report have too many buckets");
        return new CallTimes((int)proto.First, [.. proto.Counts]);
    }

    private static Proto.ReplicaSample ToProto(ReplicaSample replica) => new()
    {
        Shard = (uint)replica.Shard.Value,
        Role = (uint)replica.Role,
        IsRemoved = replica.IsRemoved,
        Term = replica.Term.Value,
        Commit = replica.Commit.Value,
        Applied = replica.Applied.Value,
        LastLog = replica.LastLog.Value,
        Snapshot = replica.Snapshot.Value,
        Keys = (ulong)replica.Keys,
        ExpiringKeys = (ulong)replica.ExpiringKeys,
        DatabaseKeys = (ulong)replica.DatabaseKeys,
        Transactions = replica.Transactions is { } transactions ? ToProto(transactions) : null,
        Databases = { replica.Databases.Select(ToProto) },
        Bytes = (ulong)replica.Bytes,
        Reads = (ulong)replica.Reads,
        Writes = (ulong)replica.Writes,
    };

    private static ReplicaSample FromProto(Proto.ReplicaSample proto) => new(ShardOf(proto.Shard), (Role)proto.Role, proto.IsRemoved)
    {
        Term = new Term(proto.Term),
        Commit = new LogIndex(proto.Commit),
        Applied = new LogIndex(proto.Applied),
        LastLog = new LogIndex(proto.LastLog),
        Snapshot = new LogIndex(proto.Snapshot),
        Keys = Clamped(proto.Keys),
        ExpiringKeys = Clamped(proto.ExpiringKeys),
        DatabaseKeys = Clamped(proto.DatabaseKeys),
        Transactions = proto.Transactions is { } transactions ? FromProto(transactions) : null,
        Databases = proto.Databases.Select(FromProto).ToArray(),
        Bytes = Clamped(proto.Bytes),
        Reads = Clamped(proto.Reads),
        Writes = Clamped(proto.Writes),
    };

    private static Proto.TransactionCounts ToProto(TransactionsDocument transactions) => new()
    {
        Committed = (ulong)transactions.Committed,
        Conflicts = (ulong)transactions.Conflicts,
        Open = (uint)transactions.Open,
        OldestMs = (ulong)(transactions.OldestMs ?? 0),
        WaitsFor = (uint)(transactions.WaitsFor ?? 0),
    };

    private static TransactionsDocument FromProto(Proto.TransactionCounts proto)
    {
        // The age of the oldest transaction, and the shard that it waits for, only mean something while a transaction is open.
        var hasOpen = proto.Open > 0;
        long? oldestMs = hasOpen ? Clamped(proto.OldestMs) : null;
        int? waitsForShard = hasOpen ? ShardOf(proto.WaitsFor).Value : null;
        return new TransactionsDocument(
            Clamped(proto.Committed), Clamped(proto.Conflicts), int.CreateSaturating(proto.Open), oldestMs, waitsForShard);
    }

    private static Proto.DatabaseSize ToProto(DatabaseSize database) => new()
    {
        Name = database.Name,
        Keys = (ulong)database.Count.Keys,
        Expiring = (ulong)database.Count.Expiring,
        Bytes = (ulong)database.Count.Bytes,
    };

    private static DatabaseSize FromProto(Proto.DatabaseSize proto) =>
        new(proto.Name, new RecordCount(Clamped(proto.Keys), Clamped(proto.Expiring), Clamped(proto.Bytes)));

    private static Proto.Incident ToProto(Incident incident) => new()
    {
        TimeMs = (ulong)incident.TimeMs,
        Kind = (uint)incident.Kind,
        Text = incident.Text,
        Shard = (uint)incident.Shard.Value,
        NodeId = incident.Node.Value ?? "",
        PauseMs = incident.PauseMs is { } pause ? (ulong)pause + 1 : 0, // Sent plus one, so that 0 can mean unknown.
    };

    private static Incident FromProto(Proto.Incident proto)
    {
        Check.That(proto.Text.Length <= Incident.MaxTextBytes, "the text of an incident is too long");
        return new Incident(Clamped(proto.TimeMs), (IncidentKind)proto.Kind, proto.Text)
        {
            Shard = proto.Shard == 0 ? default : ShardOf(proto.Shard),
            Node = proto.NodeId.Length == 0 ? default : Check.Node(proto.NodeId),
            PauseMs = proto.PauseMs == 0 ? null : Clamped(proto.PauseMs - 1),
        };
    }

    private static ShardId ShardOf(uint number) => new(Check.Between(
        number, 1, DescriptorCodec.MaxShard, "the number of a shard is out of range"));

    // Reports are only displayed, so an impossible value is not refused. It is limited, so that sums don't overflow.
    private static long Clamped(ulong reported) => (long)Math.Min(reported, long.MaxValue >> 10);
}
