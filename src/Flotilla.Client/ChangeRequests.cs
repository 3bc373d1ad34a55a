using System.Globalization;
using System.Text.Json;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;

namespace Flotilla.Client;

/// <summary>Makes the requests that change a cluster.</summary>
internal static class ChangeRequests
{
    /// <summary>The field that names a shard, or all.</summary>
    public static string ShardOf(int? shard) =>
        string.Create(CultureInfo.InvariantCulture, $"shard={(shard is { } number ? number : "all")}");

    /// <summary>A change that may be sent again after a lost answer.</summary>
    public static KvRequest RepeatableChange(string method, string path) =>
        new() { Method = method, Path = path, IsAdministrative = true, IsRepeatable = true };

    /// <summary>A repeatable change that is sent to a route under <c>/raft</c>.</summary>
    public static KvRequest RaftChange(string what, string fields, TimeSpan wait) => RepeatableChange(
        "POST", string.Create(CultureInfo.InvariantCulture, $"/raft/{what}?{fields}&waitSeconds={wait.TotalSeconds:0.###}"));
}
