namespace Flotilla.Server.Http;

/// <summary><c>/backup</c>: the method and the query select the data of one shard, a backup snapshot, or the record of a backup.</summary>
internal sealed class BackupRoutes(RouteServices services)
{
    private readonly ShardBackupRoute _shard =
        new(services.Gateway, services.Served.Backups, services.Options.Credentials, services.Logger);

    /// <summary>Answers a request.</summary>
    public Task Answer(HttpExchange exchange, RequestTarget target) => exchange.Verb switch
    {
        Verbs.Get => _shard.Stream(exchange, target),
        Verbs.Post when target.Query.Contains("shard=", StringComparison.Ordinal) => _shard.Stream(exchange, target),
        Verbs.Put => LastBackupRoute.AnswerAsync(exchange, target.Query.ToString(), services.Served.Cluster.Users),
        _ => BackupSnapshotRoute.Answer(exchange, target, services.Served.Cluster.BackupSnapshots),
    };
}
