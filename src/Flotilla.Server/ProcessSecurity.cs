using Flotilla.Node;
using Flotilla.Node.Access;
using Microsoft.Extensions.Logging;

namespace Flotilla.Server;

/// <summary>Connects the certificates, the audit log and the permission checks of a node or router.</summary>
internal sealed class ProcessSecurity : IDisposable
{
    private readonly IProcessOptions _options;
    private readonly ILoggerFactory _loggers;

    /// <summary>Opens the audit log, unless access control is off.</summary>
    /// <param name="options">The flags of the process.</param>
    /// <param name="auditPath">The file of the audit log; null to write to the process's log.</param>
    /// <param name="problems">Receives the failures to write the audit log.</param>
    /// <param name="loggers">The logs of the process.</param>
    public ProcessSecurity(IProcessOptions options, string? auditPath, ProblemRegistry problems, ILoggerFactory loggers)
    {
        _options = options;
        _loggers = loggers;
        var log = loggers.CreateLogger("Flotilla.Security");
        Audit = options.Auth.Mode == AuthMode.Off ? null : new AuditLog(auditPath, log);
        problems.Register(Obstacles.SourceOf("writing the audit log", () => Audit?.Problem));
        if (options.Credentials is { } credentials)
        {
            credentials.Complain = log.CertificatesStay;
            credentials.Refused = Audit is null ? null : Audit.Refuse;
        }
    }

    /// <summary>The audit log; null if access control is off.</summary>
    public AuditLog? Audit { get; }

    /// <summary>Begins to enforce the cluster's permissions and revocations. Returns the services that the listeners may offer.</summary>
    public Served CreateServices(IShell shell)
    {
        if (_options.Credentials is { } credentials)
        {
            credentials.Revocations = Revocations.By(shell.Access);
        }

        var authorizer = Audit is null ? null : new Authorizer(_options.Auth, shell.Access, Audit, shell.Gateway.Clock);
        authorizer?.Start();
        var users = new UserChanges(shell.Access, shell.Gateway.Clock);
        var cluster = new ClusterServices(shell.Watches, shell.Changes, shell.BackupSnapshots, users, shell.Reports, shell.InsightCalls);
        var node = shell as NodeShell;
        return new Served(shell.Gateway, authorizer, cluster, _loggers)
        {
            Broadcast = node?.Broadcast,
            Probes = node?.Probes,
            Backups = node?.Backups,
            BulkReads = node?.BulkReads,
            Traffic = { Slow = { ThresholdMicros = (long)_options.SlowRequest.TotalMicroseconds } },
        };
    }

    /// <inheritdoc/>
    public void Dispose() => Audit?.Dispose();
}
