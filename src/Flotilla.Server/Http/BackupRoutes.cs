namespace Flotilla.Server.Http;

/// <summary><c>/backup</c>: chooses one of three handlers by the request's method and query.</summary>
internal sealed class BackupRoutes(RouteServices services)
{
    private readonly ShardBackupRoute _shard =
        new(services.Gateway, services.Served.Backups, services.Options.Credentials, services.Logger);

    /// <summary>Answers a request.</summary>
    public Task Answer(HttpExchange exchange, RequestTarget target) => exchange.Verb switch
    {
        // Reads the data of one shard: all of it with GET, and the values of some keys with POST.
        Verbs.Get => _shard.Stream(exchange, target),
        Verbs.Post when target.Query.Contains("shard=", StringComparison.Ordinal) => _shard.Stream(exchange, target),

        // Records in the cluster that a backup has begun or is complete.
        Verbs.Put => LastBackupRoute.AnswerAsync(exchange, target.Query.ToString(), services.Served.Cluster.Users),

        // Creates, renews or releases a backup snapshot, which keeps a consistent state of all shards.
        _ => BackupSnapshotRoute.Answer(exchange, target, services.Served.Cluster.BackupSnapshots),
    };
}
