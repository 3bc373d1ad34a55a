using System.Text.Encodings.Web;
using System.Text.Json;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;
using Flotilla.Backup.Reading;
using Flotilla.Cli.Backups;
using Flotilla.Cli.Bench;
using Flotilla.Cli.Commands;
using Flotilla.Cli.Doctor;
using Flotilla.Cli.FromRedis;
using Flotilla.Cli.Load;
using Flotilla.Cli.Status;
using Flotilla.Contracts.Http;

namespace Flotilla.Cli.Output;

/// <summary>Writes results as JSON: one document a line, camelCase, without needless \u escapes.</summary>
internal static class Json
{
    private static readonly CliJson Cli = new(new JsonSerializerOptions
    {
        PropertyNamingPolicy = JsonNamingPolicy.CamelCase,
        DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingNull,
        Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping,
    });

    /// <summary>Writes one document and a newline.</summary>
    public static void WriteLine<T>(TextWriter to, T document) =>
        to.WriteLine(JsonSerializer.Serialize(document, (JsonTypeInfo<T>)Cli.GetTypeInfo(typeof(T))!));
}

/// <summary>Result of an increment.</summary>
internal sealed record IncrementDocument(string Key, long Value);

/// <summary>Result of deleting by prefix.</summary>
internal sealed record DeletedPrefixDocument(string Prefix, long Deleted);

/// <summary>Result of a dry run of deleting by prefix.</summary>
internal sealed record PrefixDryRunDocument(string Prefix, long WouldDelete);

/// <summary>Source-generated JSON of the command line's output.</summary>
[JsonSerializable(typeof(PutResponse))]
[JsonSerializable(typeof(RecordDocument))]
[JsonSerializable(typeof(ElementDocument))]
[JsonSerializable(typeof(TrafficDocument))]
[JsonSerializable(typeof(SizesDocument))]
[JsonSerializable(typeof(QuotasDocument))]
[JsonSerializable(typeof(QueuesDocument))]
[JsonSerializable(typeof(JobDocument))]
[JsonSerializable(typeof(JobChangeDocument))]
[JsonSerializable(typeof(DeleteResponse))]
[JsonSerializable(typeof(IncrementDocument))]
[JsonSerializable(typeof(DeletedPrefixDocument))]
[JsonSerializable(typeof(PrefixDryRunDocument))]
[JsonSerializable(typeof(ChangeDocument))]
[JsonSerializable(typeof(ShardLifeDocument))]
[JsonSerializable(typeof(ClusterOverview))]
[JsonSerializable(typeof(MonitorSample))]
[JsonSerializable(typeof(DoctorReport))]
[JsonSerializable(typeof(OkToStopDocument))]
[JsonSerializable(typeof(LoadReport))]
[JsonSerializable(typeof(CopyReport))]
[JsonSerializable(typeof(BatchOutput))]
[JsonSerializable(typeof(BackupSummary))]
[JsonSerializable(typeof(ListedBackup))]
[JsonSerializable(typeof(RestoreReport))]
[JsonSerializable(typeof(BenchReport))]
[JsonSerializable(typeof(WatchLine))]
[JsonSerializable(typeof(ModeDocument[]))]
[JsonSerializable(typeof(IReadOnlyList<string>))]
[JsonSerializable(typeof(RingDocument[]))]
[JsonSerializable(typeof(StatusDocument))]
[JsonSerializable(typeof(UsersDocument))]
[JsonSerializable(typeof(UserDocument))]
[JsonSerializable(typeof(TokenDocument))]
internal sealed partial class CliJson : JsonSerializerContext;
