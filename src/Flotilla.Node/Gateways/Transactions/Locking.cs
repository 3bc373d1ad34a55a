namespace Flotilla.Node.Gateways.Transactions;

/// <summary>
/// How an attempt at a cross-shard transaction locks its keys. Each strategy takes more network round trips than the one before, and meets
/// fewer conflicts.
/// </summary>
internal enum Locking
{
    /// <summary>Prepares at all shards at once, and gives up where another transaction is ahead.</summary>
    AtOnce,

    /// <summary>
    /// Waits until one shard has prepared, and then prepares the others at once. That is enough among transactions with the same keys.
    /// </summary>
    FirstThenRest,

    /// <summary>Waits at one shard after the other, by shard number, and never gives up because of another transaction.</summary>
    InOrder,
}
