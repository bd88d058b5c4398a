name: Orders / 2 topics / 512b

topics: 2
partitionsPerTopic: 4
keyDistributor: KEY_ROUND_ROBIN

messageSize: 512
useRandomizedPayloads: true
randomBytesRatio: 0.4
randomizedPayloadPoolSize: 256

subscriptionsPerTopic: 2
producersPerTopic: 3
consumerPerSubscription: 1

producerRate: 2_000
consumerBacklogSizeGB: 0
testDurationMinutes: 1
warmupDurationMinutes: 1
