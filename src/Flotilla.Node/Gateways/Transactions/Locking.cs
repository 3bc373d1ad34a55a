namespace Flotilla.Node.Gateways.Transactions;

/// <summary>How an attempt gets its keys. Each way takes more rounds than the one before, and meets fewer conflicts.</summary>
internal enum Locking
{
    /// <summary>It prepares at all shards at once, and gives up where another transaction is ahead.</summary>
    AtOnce,

    /// <summary>
    /// It waits for its first part, and then prepares the others at once. That is enough among transactions with the same keys.
    /// </summary>
    FirstThenRest,

    /// <summary>It waits at one shard after the other, by their numbers, and never gives up for another transaction.</summary>
    InOrder,
}
