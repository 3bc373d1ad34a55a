using System.Text.Json;
using System.Text.Json.Serialization;
using Flotilla.Contracts.Http;
using Flotilla.Machines.Memory;

namespace Flotilla.Server.Console;

// The JSON documents that the web console receives. A section is a whole event of its stream, and a part is an item within a document.
// console/src/contract.ts has the same types and explains each field.

internal sealed record HelloSection(
    string Node, bool IsRouter, string ClusterId, string Release, string Program, IReadOnlyList<string> Addresses,
    string? ReadOnly, string? User, string? Lab, string? LabKey);

internal sealed record ClusterSection(
    HealthPart Health, IReadOnlyList<StatusProblem> Warnings, IReadOnlyList<NodePart> Nodes, IReadOnlyList<ShardPart> Shards,
    IReadOnlyList<MovePart> Moves)
{
    public PlacementDocument? Placement { get; init; }

    public bool HasQuotas { get; init; }

    public BackupPart? LastBackup { get; init; }
}

internal sealed record BackupPart(long? Time, long? Bytes);

internal sealed record HealthPart(string Level, string Sentence);

internal sealed record NodePart(
    string Id, string? Http, string? Rpc, bool Alive, string? Release, int Leads, int Replicas, string? Zone = null,
    long? CertificateExpires = null);

internal sealed record ShardPart(
    int Shard, string State, string Mode, bool IsOpen, string? Leader, ulong Term, IReadOnlyList<string> Voters,
    IReadOnlyList<string> Learners, IReadOnlyList<string> InSync, int Slots, int Spare)
{
    public IReadOnlyList<TransferDocument> Transfers { get; init; } = [];
}

internal sealed record MovePart(int From, int To, string Stage, int Slots, long Records, long RecordsTotal, long Began);

internal sealed record RingSection(int Version, IReadOnlyList<RingPart> Shards);

internal sealed record RingPart(int Shard, IReadOnlyList<int> Ranges, IReadOnlyList<int> VirtualNodes);

internal sealed record ReplicaPart(
    int Shard, string Node, string Role, ulong Term, ulong Commit, ulong Applied, ulong LastLog, ulong Snapshot, long Keys,
    long Bytes, long Reads, long Writes, IReadOnlyList<DatabaseDocument> Databases, TransactionsDocument? Transactions = null);

internal sealed record NumbersSection(long Time, SamplePart Total, IReadOnlyDictionary<string, SamplePart> Nodes, int NodesInTotal);

internal sealed record SamplePart(
    double Reads, double Writes, double Errors, double Excess,
    long ReadP50, long ReadP99, long WriteP50, long WriteP99, long Sync, long UnderWay, long QueuedBytes,
    long? Keys, long? Bytes, long MemoryResident, long MemoryUsed, long MemoryBudget, long DiskUsed, long DiskFree,
    long MemoryCache, long Unwritten, long RecordsOnDisk, long Room, double CacheHits, double CacheMisses, MemoryAccounts? Accounts,
    int Load = 0, int MachineLoad = 0);

/// <summary>A series for each field of <see cref="SamplePart"/>, by the field's name.</summary>
internal sealed record PastSection(
    long From, int Step, IReadOnlyDictionary<string, double?[]> Total,
    IReadOnlyDictionary<string, IReadOnlyDictionary<string, double?[]>> Nodes);

internal sealed record IncidentPart(string Id, long Time, string Kind, string Level, string Text, int? Shard, string? Node, long? Pause);

/// <summary>All sections in one document, for programs. Also has the number for a new shard, and whether moves are paused.</summary>
internal sealed record ReportSection(
    long Time,
    ClusterSection Cluster,
    int NextShard,
    bool IsPaused,
    RingSection Ring,
    IReadOnlyList<ReplicaPart> Replicas,
    NumbersSection Numbers,
    PastSection Past,
    IReadOnlyList<IncidentPart> Timeline);

internal sealed record KeyLocation(string Key, string Hashed, int Slot, int? Shard, string? Leader, IReadOnlyList<string> Replicas);

internal sealed record PreviewPart(
    string Sentence, bool Fits, int Slots, long Records, long Bytes, IReadOnlyList<FlowPart> Moves, string Command);

internal sealed record FlowPart(int From, int To, int Slots, long Records, long Bytes);

internal sealed record ModeChoice(
    string Mode, string Cap, string Promise, string Risk, string Expect, IReadOnlyList<string> Now, bool IsCurrent, string Command);

[JsonSourceGenerationOptions(PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase)]
[JsonSerializable(typeof(HelloSection))]
[JsonSerializable(typeof(ClusterSection))]
[JsonSerializable(typeof(RingSection))]
[JsonSerializable(typeof(IReadOnlyList<ReplicaPart>))]
[JsonSerializable(typeof(NumbersSection))]
[JsonSerializable(typeof(PastSection))]
[JsonSerializable(typeof(IReadOnlyList<IncidentPart>))]
[JsonSerializable(typeof(ReportSection))]
[JsonSerializable(typeof(KeyLocation))]
[JsonSerializable(typeof(PreviewPart))]
[JsonSerializable(typeof(IReadOnlyList<ModeChoice>))]
internal sealed partial class ConsoleJson : JsonSerializerContext;
