namespace Flotilla.Cli.Backups;

/// <summary>The result of a restore, as <c>--output json</c> prints it.</summary>
/// <param name="Records">Records stored.</param>
/// <param name="Expired">Records left out because they had expired.</param>
/// <param name="Repeated">Puts that were repeated because their outcome was unknown.</param>
/// <param name="IdempotencyKeys">Idempotency keys stored, without the expired ones.</param>
/// <param name="Seconds">Duration.</param>
/// <param name="PerSecond">Records stored per second.</param>
/// <param name="Complete">True if the whole backup is stored.</param>
/// <param name="Content">The digest of the backup's keys and values, as <c>backup</c> shows it.</param>
internal sealed record RestoreReport(
    long Records, long Expired, long Repeated, long IdempotencyKeys, double Seconds, double PerSecond, bool Complete, string Content);
