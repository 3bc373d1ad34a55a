using System.Text.Json.Serialization;

namespace Flotilla.Orleans;

/// <summary>The stored membership table.</summary>
/// <param name="Version">Orleans' version of the table.</param>
/// <param name="Rows">The silos.</param>
internal sealed record TableDocument(int Version, IReadOnlyList<SiloDocument> Rows);

/// <summary>A stored <see cref="MembershipEntry"/>. Its ETag is the version of the table that wrote it.</summary>
internal sealed record SiloDocument(
    string Address,
    string ETag,
    SiloStatus Status,
    int ProxyPort,
    string? HostName,
    string? SiloName,
    string? RoleName,
    int UpdateZone,
    int FaultZone,
    DateTime StartTime,
    DateTime IAmAliveTime,
    IReadOnlyList<SuspicionDocument> Suspicions)
{
    public static SiloDocument Of(MembershipEntry entry, TableVersion version) => new(
        entry.SiloAddress.ToParsableString(), $"{version.Version}", entry.Status, entry.ProxyPort, entry.HostName, entry.SiloName,
        entry.RoleName, entry.UpdateZone, entry.FaultZone, entry.StartTime, entry.IAmAliveTime,
        [.. (entry.SuspectTimes ?? []).Select(static vote => new SuspicionDocument(vote.Item1.ToParsableString(), vote.Item2))]);

    public Tuple<MembershipEntry, string> ToRow() => Tuple.Create(
        new MembershipEntry
        {
            SiloAddress = SiloAddress.FromParsableString(Address),
            Status = Status,
            ProxyPort = ProxyPort,
            HostName = HostName!,
            SiloName = SiloName!,
            RoleName = RoleName,
            UpdateZone = UpdateZone,
            FaultZone = FaultZone,
            StartTime = StartTime,
            IAmAliveTime = IAmAliveTime,
            SuspectTimes = [.. Suspicions.Select(static vote => Tuple.Create(SiloAddress.FromParsableString(vote.By), vote.At))],
        },
        ETag);
}

/// <summary>A silo's vote that another one is dead.</summary>
internal sealed record SuspicionDocument(string By, DateTime At);

/// <summary>A stored <see cref="ReminderEntry"/>. The type and the key of its grain are bytes.</summary>
internal sealed record ReminderDocument(byte[] GrainType, byte[] GrainKey, string Name, DateTime StartAt, TimeSpan Period);

/// <summary>The JSON of the records. Readers ignore unknown fields, so later releases can add some.</summary>
[JsonSourceGenerationOptions(PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase, UseStringEnumConverter = true)]
[JsonSerializable(typeof(TableDocument))]
[JsonSerializable(typeof(ReminderDocument))]
[JsonSerializable(typeof(DateTime))]
internal sealed partial class Documents : JsonSerializerContext;
