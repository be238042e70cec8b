import { describeFleetOnS3Server } from './fleet.suite.ts'

describeFleetOnS3Server('weed')
